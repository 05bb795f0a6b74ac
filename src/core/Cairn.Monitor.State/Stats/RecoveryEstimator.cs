using System.Runtime.InteropServices;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Estimates how long recovery and backfill will take, from the rate at which the PGs' backlogs have shrunk. There are
/// two possible bottlenecks. One is the entire cluster: all work at the combined rate of all OSDs. The other is the OSD
/// with the most work, which continues alone after the others finish, at best as fast as the fastest OSD so far. The
/// estimate is the longer of the two times.
/// </summary>
/// <remarks>
/// Work is measured in bytes, plus a fixed cost per object. If it were measured in objects, a pool of small objects
/// would make the estimate too optimistic for a pool of large ones.
/// </remarks>
public sealed class RecoveryEstimator
{
    /// <summary>The fixed cost of each object, in bytes. This is the default of the OSDs' scheduler.</summary>
    private const double ObjectCostBytes = 64 << 10;

    /// <summary>OSDs report every five seconds, and the rate is unreliable until two reports have arrived.</summary>
    private const long WarmUpMs = 10_000;

    private const long StallTimeoutMs = 60_000;

    /// <summary>
    /// The rate is averaged over the last third of the time so far, within these bounds. That keeps it steady in a long
    /// recovery.
    /// </summary>
    private const double MinWindowMs = 15_000;
    private const double MaxWindowMs = 600_000;

    private readonly Dictionary<PgId, PgBacklog> _backlogs = [];
    private readonly Dictionary<RecoveryParticipant, double> _workByRole = [];
    private double _completedWork;
    private double _spanMs;
    private long _startedMs;
    private long _decayedMs;
    private long _advancedMs;

    public void Clear() => _backlogs.Clear();

    /// <summary>Removes the PGs of a deleted pool.</summary>
    public void RemovePool(long pool) =>
        _backlogs.Keys.Where(pg => pg.Pool == pool).ToList().ForEach(pg => _backlogs.Remove(pg));

    /// <summary>Records a report from a PG's primary.</summary>
    /// <param name="size">The pool's size.</param>
    /// <param name="isActive">
    /// Whether the PG is active. A peering PG does not know its backlog, and reports none.
    /// </param>
    public void Record(PgId pg, PgStat stat, int size, bool isActive, long nowMs)
    {
        // Copies that have no OSD yet, for example while one is down but still in, are not being recovered.
        double unplaced = (double)Math.Max(0, size - stat.Up.Count) * stat.Objects;
        double copies = Math.Max(0, stat.ObjectsDegraded - unplaced) + stat.ObjectsMisplaced;
        if (!isActive || (copies == 0 && !_backlogs.ContainsKey(pg)))
        {
            return;
        }

        if (_backlogs.Count == 0)
        {
            _workByRole.Clear();
            (_completedWork, _spanMs, _startedMs, _decayedMs, _advancedMs) = (0, 0, nowMs, nowMs, nowMs);
        }

        // If the up set has changed, the backlog may have shrunk without any work because an OSD came back.
        if (_backlogs.Remove(pg, out PgBacklog? before) && copies < before.Copies && before.Stat.Up.Equals(stat.Up))
        {
            ApplyDecay(nowMs);
            double done = (before.Copies - copies) * before.CopyCost;
            _completedWork += done;
            _advancedMs = nowMs;
            before.ApportionRecoveryCost(done, _workByRole);
        }

        if (copies > 0)
        {
            _backlogs[pg] = new PgBacklog(stat, copies);
        }
    }

    /// <returns>The estimate, or null if there is nothing to recover.</returns>
    public RecoveryEstimate? Estimate(long nowMs)
    {
        if (_backlogs.Count == 0)
        {
            return null;
        }

        ulong bytes = (ulong)_backlogs.Values.Sum(static b => b.Copies * b.ObjectBytes);
        if (_completedWork == 0 || _advancedMs - _startedMs < WarmUpMs || nowMs - _advancedMs > StallTimeoutMs)
        {
            return new RecoveryEstimate(bytes, null);
        }

        Dictionary<RecoveryParticipant, double> leftBy = [];
        double left = 0;
        foreach (PgBacklog pgBacklog in _backlogs.Values)
        {
            left += pgBacklog.Copies * pgBacklog.CopyCost;
            pgBacklog.ApportionRecoveryCost(pgBacklog.Copies * pgBacklog.CopyCost, leftBy);
        }

        double spans = Math.Max(left / _completedWork, leftBy.Values.Max() / _workByRole.Values.Max());
        return new RecoveryEstimate(bytes, (long)Math.Clamp(spans * _spanMs, 1, 1e15));
    }

    /// <summary>
    /// Decays the work done and the time that it took. It runs at most once a second, because it visits all OSDs.
    /// </summary>
    private void ApplyDecay(long nowMs)
    {
        long elapsedMs = nowMs - _decayedMs;
        if (elapsedMs < 1000)
        {
            return;
        }

        double factor = Math.Exp(-elapsedMs / Math.Clamp((nowMs - _startedMs) / 3.0, MinWindowMs, MaxWindowMs));
        (_completedWork, _spanMs, _decayedMs) = (_completedWork * factor, (_spanMs * factor) + elapsedMs, nowMs);
        foreach (RecoveryParticipant recoveryParticipant in _workByRole.Keys)
        {
            CollectionsMarshal.GetValueRefOrNullRef(_workByRole, recoveryParticipant) *= factor;
        }
    }

    /// <summary>
    /// An OSD as a sender or as a receiver. The two roles are independent and have separate reservations.
    /// </summary>
    private readonly record struct RecoveryParticipant(int Osd, bool Receives);

    private sealed record PgBacklog(PgStat Stat, double Copies)
    {
        public double ObjectBytes => (double)Stat.Bytes / Math.Max(1, Stat.Objects);

        public double CopyCost => ObjectBytes + ObjectCostBytes;

        /// <summary>Charges the work to the primary, and in equal parts to the OSDs that lack objects.</summary>
        public void ApportionRecoveryCost(double work, Dictionary<RecoveryParticipant, double> roles)
        {
            CollectionsMarshal.GetValueRefOrAddDefault(
                roles,
                new RecoveryParticipant(Stat.ActingPrimary, false),
                out _
            ) += work;
            int[] lacking = [.. Stat.Up.Where(osd => !Stat.CompleteReplicas.Contains(osd))];
            foreach (int osd in lacking)
            {
                CollectionsMarshal.GetValueRefOrAddDefault(roles, new RecoveryParticipant(osd, true), out _) +=
                    work / lacking.Length;
            }
        }
    }
}
