using Cairn.Maps;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Objecter;

/// <summary>
/// Logs a warning about stalled operations, once a minute for each PG. Without a timeout they wait for ever, and the program would show no
/// other sign of why.
/// </summary>
internal sealed class StallWatch(ILogger logger)
{
    private const long StalledAfterMs = 30_000;
    private const long RepeatedAfterMs = 60_000;
    private const long LookedAfterMs = 1_000;

    private readonly Dictionary<PgId, long> _toldMs = [];
    private long _lookedMs;
    private int _stalled;

    /// <summary>How many operations are stalled.</summary>
    public int Stalled => Volatile.Read(ref _stalled);

    /// <param name="whoIsSilent">Names whom an operation waits for.</param>
    public void Look(IEnumerable<PendingOp> ops, long nowMs, Func<PendingOp, string> whoIsSilent)
    {
        if (nowMs - _lookedMs < LookedAfterMs)
        {
            return;
        }

        _lookedMs = nowMs;
        List<PendingOp> stalled = [.. ops.Where(op => nowMs - op.SubmittedMs >= StalledAfterMs)];
        Volatile.Write(ref _stalled, stalled.Count);

        // Operations that are only queued behind others of this client have no PG yet, and need no warning.
        foreach (IGrouping<PgId, PendingOp> pg in stalled.Where(static op => op.Target is not null).GroupBy(static op => op.Target!.Pg))
        {
            if (nowMs - _toldMs.GetValueOrDefault(pg.Key, long.MinValue / 2) >= RepeatedAfterMs)
            {
                _toldMs[pg.Key] = nowMs;
                PendingOp oldest = pg.MinBy(static op => op.SubmittedMs)!;
                ClientLog.OperationsStalled(logger, pg.Key, pg.Count(), whoIsSilent(oldest), (nowMs - oldest.SubmittedMs) / 1000);
            }
        }

        if (stalled.Count == 0)
        {
            _toldMs.Clear();
        }
    }
}
