// The type of a value after a round trip through JSON.

type Unchanged = string | number | bigint | boolean | null | undefined | void;
type Method = (...values: never[]) => unknown;
/** Deeper levels keep their type, so that the compiler can expand recursive types. */
type DepthMax = 8;

type Convert<T, Depth extends unknown[]> = unknown extends T
  ? T
  : Depth["length"] extends DepthMax
    ? T
    : T extends Unchanged
      ? T
      : T extends { toJSON(...values: never[]): infer Json }
        ? Convert<Json, [...Depth, 0]>
        : T extends readonly unknown[]
          ? { [Index in keyof T]: Convert<T[Index], [...Depth, 0]> }
          : { [Key in keyof T as IsMethod<T[Key]> extends true ? never : Key]: Convert<T[Key], [...Depth, 0]> };

type IsMethod<T> = unknown extends T ? false : [T] extends [never] ? false : [T] extends [Method] ? true : false;

/** `T` after a round trip through JSON: a `Date` becomes a string, and an instance of a class loses its methods. */
export type Jsonified<T> = Convert<T, []>;

/** `Then` if JSON changes the type `T`, and otherwise `never`. */
export type IfJsonChanges<T, Then> = [Jsonified<T>] extends [T] ? never : Then;
