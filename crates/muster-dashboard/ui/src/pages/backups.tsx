// How backups stand.

import { useState } from 'preact/hooks';
import { act } from '../actions';
import { call, follow, may } from '../api';
import { ago, bytes, clock, count, millis, span } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, Shown, Title } from '../parts';
import { CallError } from '../refusal';
import type { BackupStatus, Count } from '../types';

interface Progress {
  progress?: { step?: string; done?: Count; total?: Count };
  backup?: { id?: string; bytes?: Count };
}

export const BackupsPage = () => {
  const live = useLive('backups', () => call<BackupStatus>('BackupService/GetBackupStatus'), { pause: 5000 });
  const [step, setStep] = useState('');
  const make = () =>
    act(async () => {
      let made = '';
      const told = ({ progress, backup }: Progress) => {
        if (backup) made = backup.id ?? '';
        else setStep(`${progress?.step}: ${bytes(progress?.done)}${progress?.total ? ` of ${bytes(progress.total)}` : ''}`);
      };
      await follow('BackupService/CreateBackup', {}, told, new AbortController().signal).finally(() => setStep(''));
      if (!made) throw new CallError('unknown', 'the connection closed before the backup finished');
      return `Backup ${made} created.`;
    });
  return (
    <>
      <Title side={live.value?.location && may('MANAGE_CLUSTER') && <Act run={make}>Back up now</Act>}>Backups</Title>
      <Shown live={live}>
        {(now) =>
          now.location ? (
            <>
              {now.error && <p class="aside bad"><b>The last backup failed.</b> {now.error}</p>}
              {step && <p class="aside" role="status">{step}</p>}
              <div class="two">
                <Card title={now.lastId ? `The latest backup finished ${ago(now.lastFinished)}` : 'No backups yet'}>
                  <dl>
                    <div><dt>Destination</dt><dd>{now.location}</dd></div>
                    <div><dt>Frequency</dt><dd>{now.interval ? `every ${span(millis(now.interval))}` : 'on demand only'}</dd></div>
                    {now.lastId && <div><dt>Name</dt><dd>{now.lastId}</dd></div>}
                    {now.lastId && <div><dt>Finished</dt><dd>{clock(now.lastFinished)}</dd></div>}
                    {now.lastBytes && <div><dt>Size</dt><dd>{bytes(now.lastBytes)}</dd></div>}
                    <div><dt>Signed</dt><dd>{now.signedBy ? <span class="id">{now.signedBy}</span> : 'no'}</dd></div>
                  </dl>
                </Card>
                {now.archive && (
                  <Card title="Log archive" note={now.archive.active ? '' : 'Only the leader archives the log'}>
                    <dl>
                      <div><dt>Not archived yet</dt><dd>{count(now.archive.lagEntries)} entries{now.archive.lag ? `, for ${span(millis(now.archive.lag))}` : ''}</dd></div>
                      <div><dt>Last upload</dt><dd>{ago(now.archive.lastSent) || 'none from this node'}</dd></div>
                      {now.archive.error && <div><dt>Last failure</dt><dd>{now.archive.error}</dd></div>}
                    </dl>
                  </Card>
                )}
              </div>
            </>
          ) : (
            <Card>
              <Empty title="Backups are not configured">Set <code>url</code> in the <code>[backup]</code> section of cluster.toml on every node.</Empty>
            </Card>
          )
        }
      </Shown>
    </>
  );
};
