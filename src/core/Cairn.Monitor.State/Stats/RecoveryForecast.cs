using System.Runtime.InteropServices;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Tells how long recovery and backfill will take, from how fast the PGs' backlogs have shrunk. Two things can set the pace. One is the
/// cluster as a whole: all work, at the rate of all OSDs together. The other is the OSD with the most work, which goes on alone when the
/// others are done, and at best as fast as the fastest OSD so far. The longer of the two times is the estimate.
/// </summary>
/// <remarks>
/// Work is counted in bytes, with a surcharge for each object. Counted in objects, a pool of small ones would promise too much for a pool
/// of large ones.
/// </remarks>
public sealed class RecoveryForecast
{
    /// <summary>Each object costs as much as this many extra bytes. That is the default of the OSDs' scheduler.</summary>
    private const double ObjectCostBytes = 64 << 10;

    /// <summary>OSDs report every five seconds, and until two reports are in, the rate is only a guess.</summary>
    private const long WarmUpMs = 10_000;

    private const long StandstillMs = 60_000;

    /// <summary>
    /// The rate is averaged over the last third of the time so far, within these bounds. That keeps it steady in a long recovery.
    /// </summary>
    private const double MemoryMinMs = 15_000;
    private const double MemoryMaxMs = 600_000;

    private readonly Dictionary<PgId, Backlog> _backlogs = [];
    private readonly Dictionary<Role, double> _doneBy = [];
    private double _done;
    private double _spanMs;
    private long _begunMs;
    private long _agedMs;
    private long _advancedMs;

    public void Clear() => _backlogs.Clear();

    /// <summary>Forgets the PGs of a pool that is gone.</summary>
    public void Forget(long pool) => _backlogs.Keys.Where(pg => pg.Pool == pool).ToList().ForEach(pg => _backlogs.Remove(pg));

    /// <summary>Records a report from a PG's primary.</summary>
    /// <param name="size">The pool's size.</param>
    /// <param name="isActive">Whether the PG is active. A peering PG does not know its backlog, and reports none.</param>
    public void Note(PgId pg, PgStat stat, int size, bool isActive, long nowMs)
    {
        // Copies that have no OSD yet, for example while one is down but still in, are not being recovered.
        double homeless = (double)Math.Max(0, size - stat.Up.Count) * stat.Objects;
        double copies = Math.Max(0, stat.ObjectsDegraded - homeless) + stat.ObjectsMisplaced;
        if (!isActive || (copies == 0 && !_backlogs.ContainsKey(pg)))
        {
            return;
        }

        if (_backlogs.Count == 0)
        {
            _doneBy.Clear();
            (_done, _spanMs, _begunMs, _agedMs, _advancedMs) = (0, 0, nowMs, nowMs, nowMs);
        }

        // If the up set has changed, the backlog may have shrunk without any work because an OSD came back.
        if (_backlogs.Remove(pg, out Backlog? before) && copies < before.Copies && before.Stat.Up.Equals(stat.Up))
        {
            Age(nowMs);
            double done = (before.Copies - copies) * before.CopyCost;
            _done += done;
            _advancedMs = nowMs;
            before.ShareOut(done, _doneBy);
        }

        if (copies > 0)
        {
            _backlogs[pg] = new Backlog(stat, copies);
        }
    }

    /// <returns>Null if there is nothing to recover.</returns>
    public RecoveryOutlook? Estimate(long nowMs)
    {
        if (_backlogs.Count == 0)
        {
            return null;
        }

        ulong bytes = (ulong)_backlogs.Values.Sum(static b => b.Copies * b.ObjectBytes);
        if (_done == 0 || _advancedMs - _begunMs < WarmUpMs || nowMs - _advancedMs > StandstillMs)
        {
            return new RecoveryOutlook(bytes, null);
        }

        Dictionary<Role, double> leftBy = [];
        double left = 0;
        foreach (Backlog backlog in _backlogs.Values)
        {
            left += backlog.Copies * backlog.CopyCost;
            backlog.ShareOut(backlog.Copies * backlog.CopyCost, leftBy);
        }

        double spans = Math.Max(left / _done, leftBy.Values.Max() / _doneBy.Values.Max());
        return new RecoveryOutlook(bytes, (long)Math.Clamp(spans * _spanMs, 1, 1e15));
    }

    /// <summary>Decays the work done and the time that it took. It runs at most once a second, because it visits all OSDs.</summary>
    private void Age(long nowMs)
    {
        long passedMs = nowMs - _agedMs;
        if (passedMs < 1000)
        {
            return;
        }

        double kept = Math.Exp(-passedMs / Math.Clamp((nowMs - _begunMs) / 3.0, MemoryMinMs, MemoryMaxMs));
        (_done, _spanMs, _agedMs) = (_done * kept, (_spanMs * kept) + passedMs, nowMs);
        foreach (Role role in _doneBy.Keys)
        {
            CollectionsMarshal.GetValueRefOrNullRef(_doneBy, role) *= kept;
        }
    }

    /// <summary>An OSD sends and receives independently, with a reservation for each.</summary>
    private readonly record struct Role(int Osd, bool Receives);

    private sealed record Backlog(PgStat Stat, double Copies)
    {
        public double ObjectBytes => (double)Stat.Bytes / Math.Max(1, Stat.Objects);

        public double CopyCost => ObjectBytes + ObjectCostBytes;

        /// <summary>Charges the work to the primary, and in equal parts to the OSDs that lack objects.</summary>
        public void ShareOut(double work, Dictionary<Role, double> roles)
        {
            CollectionsMarshal.GetValueRefOrAddDefault(roles, new Role(Stat.ActingPrimary, false), out _) += work;
            int[] lacking = [.. Stat.Up.Where(osd => !Stat.WholeCopies.Contains(osd))];
            foreach (int osd in lacking)
            {
                CollectionsMarshal.GetValueRefOrAddDefault(roles, new Role(osd, true), out _) += work / lacking.Length;
            }
        }
    }
}
