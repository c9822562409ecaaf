// Downloads a table as a CSV file.

export type Cell = string | number | undefined;

/** Text that a spreadsheet would evaluate as a formula. */
const FORMULA = /^[=+\-@\t\r\n]/;

/** Quotes text, and puts an apostrophe before text that would otherwise be evaluated. */
const formatCell = (cell: Cell): string => (typeof cell === 'string' ? `"${FORMULA.test(cell) ? "'" : ''}${cell.replaceAll('"', '""')}"` : String(cell ?? ''));

export const downloadCsv = (fileName: string, rows: Cell[][]): void => {
  const lines = rows.map((row) => `${row.map(formatCell).join(',')}\r\n`);
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(lines, { type: 'text/csv' }));
  link.download = fileName;
  link.click();
  URL.revokeObjectURL(link.href);
};
