using Cairn.Maps;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Objecter;

/// <summary>
/// Logs a warning about stalled operations, once a minute for each PG. Without a timeout they wait forever, and the
/// application would have no other indication of why.
/// </summary>
internal sealed class StallDetector(ILogger logger)
{
    private const long StalledAfterMs = 30_000;
    private const long RepeatIntervalMs = 60_000;
    private const long CheckIntervalMs = 1_000;

    private readonly Dictionary<PgId, long> _lastWarnedMs = [];
    private long _lastCheckMs;
    private int _stalled;

    /// <summary>The number of stalled operations.</summary>
    public int StalledCount => Volatile.Read(ref _stalled);

    /// <param name="describeBlocker">Describes what an operation is waiting for.</param>
    public void Check(IEnumerable<PendingOp> ops, long nowMs, Func<PendingOp, string> describeBlocker)
    {
        if (nowMs - _lastCheckMs < CheckIntervalMs)
        {
            return;
        }

        _lastCheckMs = nowMs;
        List<PendingOp> stalled =
        [
            .. ops.Where(op =>
                nowMs - op.SubmittedMs >= StalledAfterMs && !op.Traits.HasFlag(StepTraits.WaitsForClients)
            ),
        ];
        Volatile.Write(ref _stalled, stalled.Count);

        // Operations that are only queued behind this client's other operations have no PG yet, and need no warning.
        foreach (
            IGrouping<PgId, PendingOp> pg in stalled
                .Where(static op => op.Target is not null)
                .GroupBy(static op => op.Target!.Pg)
        )
        {
            if (nowMs - _lastWarnedMs.GetValueOrDefault(pg.Key, long.MinValue / 2) >= RepeatIntervalMs)
            {
                _lastWarnedMs[pg.Key] = nowMs;
                PendingOp oldest = pg.MinBy(static op => op.SubmittedMs)!;
                ClientLog.OperationsStalled(
                    logger,
                    pg.Key,
                    pg.Count(),
                    describeBlocker(oldest),
                    (nowMs - oldest.SubmittedMs) / 1000
                );
            }
        }

        if (stalled.Count == 0)
        {
            _lastWarnedMs.Clear();
        }
    }
}
