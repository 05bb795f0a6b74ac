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

    /// <summary>
    /// Counts the stalled operations, and logs a warning for each of their PGs that has not had one recently. It does
    /// nothing if the previous check was less than a second ago.
    /// </summary>
    /// <param name="describeBlocker">Describes what an operation is waiting for.</param>
    public void Check(IEnumerable<PendingOp> ops, long nowMs, Func<PendingOp, string> describeBlocker)
    {
        if (nowMs - _lastCheckMs < CheckIntervalMs)
        {
            return;
        }

        _lastCheckMs = nowMs;
        List<PendingOp> stalled = [.. ops.Where(op => IsStalled(op, nowMs))];
        Volatile.Write(ref _stalled, stalled.Count);

        if (stalled.Count == 0)
        {
            _lastWarnedMs.Clear();
        }
        else
        {
            WarnForEachPg(stalled, nowMs, describeBlocker);
        }
    }

    /// <summary>Logs a warning for each PG with stalled operations, unless it has had one recently.</summary>
    private void WarnForEachPg(List<PendingOp> stalled, long nowMs, Func<PendingOp, string> describeBlocker)
    {
        // Operations that are only queued behind this client's other operations have no PG yet, and need no warning.
        IEnumerable<PendingOp> withPg = stalled.Where(static op => op.Target is not null);
        foreach (IGrouping<PgId, PendingOp> opsOfPg in withPg.GroupBy(static op => op.Target!.Pg))
        {
            PgId pg = opsOfPg.Key;
            if (WasWarnedRecently(pg, nowMs))
            {
                continue;
            }

            _lastWarnedMs[pg] = nowMs;
            PendingOp oldest = opsOfPg.MinBy(static op => op.SubmittedMs)!;
            long waitedSeconds = (nowMs - oldest.SubmittedMs) / 1000;
            ClientLog.OperationsStalled(logger, pg, opsOfPg.Count(), describeBlocker(oldest), waitedSeconds);
        }
    }

    private static bool IsStalled(PendingOp op, long nowMs) =>
        nowMs - op.SubmittedMs >= StalledAfterMs && !op.Traits.HasFlag(StepTraits.WaitsForClients);

    private bool WasWarnedRecently(PgId pg, long nowMs) =>
        _lastWarnedMs.TryGetValue(pg, out long warnedMs) && nowMs - warnedMs < RepeatIntervalMs;
}
