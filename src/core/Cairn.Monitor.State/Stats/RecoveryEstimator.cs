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

    private const long DecayIntervalMs = 1000;
    private const double MaxEstimateMs = 1e15;

    private readonly Dictionary<PgId, PgBacklog> _backlogs = [];

    // The work that has been done, and the time that it took. All three decay alike, so that their ratios are recent
    // rates.
    private readonly Dictionary<RecoveryParticipant, double> _completedWorkByParticipant = [];
    private double _completedWork;
    private double _completedWorkDurationMs;

    private long _startedMs;
    private long _lastDecayMs;
    private long _lastProgressMs;

    public void Clear() => _backlogs.Clear();

    /// <summary>Removes the PGs of a deleted pool.</summary>
    public void RemovePool(long pool)
    {
        PgId[] pgs = [.. _backlogs.Keys.Where(pg => pg.Pool == pool)];
        foreach (PgId pg in pgs)
        {
            _backlogs.Remove(pg);
        }
    }

    /// <summary>
    /// Updates a PG's backlog from its primary's report. If the backlog has shrunk, the difference counts as progress.
    /// </summary>
    /// <param name="size">The pool's size.</param>
    /// <param name="isActive">
    /// Whether the PG is active. A peering PG does not know its backlog, and reports none.
    /// </param>
    public void Record(PgId pg, PgStat stat, int size, bool isActive, long nowMs)
    {
        if (!isActive)
        {
            return;
        }

        double remainingCopies = CountCopiesToRecover(stat, size);
        if (remainingCopies == 0 && !_backlogs.ContainsKey(pg))
        {
            return;
        }

        // The first PG with a backlog starts a new recovery.
        if (_backlogs.Count == 0)
        {
            StartMeasuring(nowMs);
        }

        // A smaller backlog counts as progress only if the PG is mapped to the same OSDs (its up set), because an OSD
        // that comes back shrinks it without any work. The entry is added again below if a backlog remains.
        _backlogs.Remove(pg, out PgBacklog? previous);
        if (previous is not null && remainingCopies < previous.Copies && previous.Stat.Up.Equals(stat.Up))
        {
            RecordProgress(previous, previous.Copies - remainingCopies, nowMs);
        }

        if (remainingCopies > 0)
        {
            _backlogs[pg] = new PgBacklog(stat, remainingCopies);
        }
    }

    /// <summary>
    /// Estimates the remaining bytes and time from the recent rate of progress. The bottleneck is either the cluster as
    /// a whole or its busiest OSD, whichever takes longer.
    /// </summary>
    /// <returns>The estimate, or null if there is nothing to recover.</returns>
    public RecoveryEstimate? Estimate(long nowMs)
    {
        if (_backlogs.Count == 0)
        {
            return null;
        }

        ulong bytes = (ulong)_backlogs.Values.Sum(static backlog => backlog.Copies * backlog.ObjectBytes);
        bool isWarmingUp = _completedWork == 0 || _lastProgressMs - _startedMs < WarmUpMs;
        bool isStalled = nowMs - _lastProgressMs > StallTimeoutMs;
        if (isWarmingUp || isStalled)
        {
            return new RecoveryEstimate(bytes, RemainingMs: null);
        }

        double remainingMs = ExtrapolateRemainingMs();
        return new RecoveryEstimate(bytes, (long)Math.Clamp(remainingMs, 1, MaxEstimateMs));
    }

    /// <summary>Counts the degraded and misplaced object copies of a PG, which are its backlog.</summary>
    private static double CountCopiesToRecover(PgStat stat, int poolSize)
    {
        // Copies that have no OSD yet, for example while one is down but still in, are not being recovered.
        double unplacedCopies = (double)Math.Max(0, poolSize - stat.Up.Count) * stat.Objects;
        return Math.Max(0, stat.ObjectsDegraded - unplacedCopies) + stat.ObjectsMisplaced;
    }

    /// <summary>
    /// Scales the time that the completed work took to the remaining work, both for the whole cluster and for the
    /// busiest OSD, and returns the longer time.
    /// </summary>
    private double ExtrapolateRemainingMs()
    {
        Dictionary<RecoveryParticipant, double> remainingWorkByParticipant = [];
        double remainingWork = 0;
        foreach (PgBacklog backlog in _backlogs.Values)
        {
            double work = backlog.Copies * backlog.CopyCost;
            remainingWork += work;
            backlog.ApportionRecoveryCost(work, remainingWorkByParticipant);
        }

        // Both ratios are multiples of the time that the completed work took.
        double clusterRatio = remainingWork / _completedWork;
        double busiestOsdRatio = remainingWorkByParticipant.Values.Max() / _completedWorkByParticipant.Values.Max();
        return Math.Max(clusterRatio, busiestOsdRatio) * _completedWorkDurationMs;
    }

    /// <summary>Discards the measurements of the previous recovery, because a new one is starting.</summary>
    private void StartMeasuring(long nowMs)
    {
        _completedWorkByParticipant.Clear();
        _completedWork = 0;
        _completedWorkDurationMs = 0;
        _startedMs = nowMs;
        _lastDecayMs = nowMs;
        _lastProgressMs = nowMs;
    }

    private void RecordProgress(PgBacklog backlog, double completedCopies, long nowMs)
    {
        ApplyDecay(nowMs);

        double work = completedCopies * backlog.CopyCost;
        _completedWork += work;
        _lastProgressMs = nowMs;
        backlog.ApportionRecoveryCost(work, _completedWorkByParticipant);
    }

    /// <summary>
    /// Decays the work done and the time that it took. It runs at most once a second, because it visits all OSDs.
    /// </summary>
    private void ApplyDecay(long nowMs)
    {
        long elapsedMs = nowMs - _lastDecayMs;
        if (elapsedMs < DecayIntervalMs)
        {
            return;
        }

        double windowMs = Math.Clamp((nowMs - _startedMs) / 3.0, MinWindowMs, MaxWindowMs);
        double factor = Math.Exp(-elapsedMs / windowMs);
        _completedWork *= factor;
        _completedWorkDurationMs = (_completedWorkDurationMs * factor) + elapsedMs;
        _lastDecayMs = nowMs;

        foreach (RecoveryParticipant participant in _completedWorkByParticipant.Keys)
        {
            ref double work = ref CollectionsMarshal.GetValueRefOrNullRef(_completedWorkByParticipant, participant);
            work *= factor;
        }
    }

    /// <summary>
    /// An OSD as a sender or as a receiver. The two roles are independent and have separate reservations.
    /// </summary>
    private readonly record struct RecoveryParticipant(int Osd, bool Receives);

    /// <summary>The last report of a PG, and the number of object copies that remain to be recovered in it.</summary>
    private sealed record PgBacklog(PgStat Stat, double Copies)
    {
        /// <summary>The average size of the PG's objects.</summary>
        public double ObjectBytes => (double)Stat.Bytes / Math.Max(1, Stat.Objects);

        public double CopyCost => ObjectBytes + ObjectCostBytes;

        /// <summary>Charges the work to the primary, and in equal parts to the OSDs that lack objects.</summary>
        public void ApportionRecoveryCost(double work, Dictionary<RecoveryParticipant, double> totals)
        {
            Charge(totals, new RecoveryParticipant(Stat.ActingPrimary, Receives: false), work);

            int[] receivers = [.. Stat.Up.Where(osd => !Stat.CompleteReplicas.Contains(osd))];
            foreach (int osd in receivers)
            {
                Charge(totals, new RecoveryParticipant(osd, Receives: true), work / receivers.Length);
            }
        }

        private static void Charge(
            Dictionary<RecoveryParticipant, double> totals,
            RecoveryParticipant participant,
            double work
        )
        {
            ref double total = ref CollectionsMarshal.GetValueRefOrAddDefault(totals, participant, out _);
            total += work;
        }
    }
}
