using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>Decides whether the cluster can do without a slow OSD. Each reason is a clause that can follow "because".</summary>
/// <remarks>
/// Whatever ends a hold also prevents one, and a hold brings none of it about. Only another failure or an administrator
/// can therefore make the cluster change its mind.
/// </remarks>
internal sealed class SlowDiskSafetyChecker(SlowDiskInput input)
{
    private readonly OsdMap _map = input.State.RequireMap();

    private ClusterObservation Seen => field ??= input.Observe();

    /// <summary>Whether an OSD is out, and all of its data has been recovered on others.</summary>
    public bool IsDrained(OsdId osd) =>
        !_map.GetOsd(osd)!.In
        && !GetPgs(osd).Any()
        && (_map.IsUp(osd) || Seen.Pgs.All(static pg => pg.States.HasFlag(PgStates.Clean)));

    /// <summary>Whether an OSD is receiving a replica or a shard. That can make a healthy hard disk very slow.</summary>
    public bool IsBackfillTarget(OsdId osd) => Seen.Pgs.Any(pg => IsBackfillTarget(pg, osd));

    /// <summary>Returns why a held OSD must come back although it is slow, or null.</summary>
    public string? FindReasonToRelease(OsdId osd)
    {
        if (_map.Flags.HasFlag(OsdMapFlags.NoDown))
        {
            return "nodown is set";
        }

        string? reason = FindEndangeredPg() ?? FindInconsistentPg();
        if (reason is not null)
        {
            return reason;
        }

        // The check for space can take seconds, so it is made only when it decides about the mark-out.
        MarkOutForecast? forecast = ForecastMarkOut(osd);
        return forecast is { IsReady: true } ? FindLackOfSpace(osd) : forecast?.Blocker;
    }

    /// <summary>
    /// Returns why a running OSD must be neither held nor drained, or null. An OSD whose data cannot move is not held
    /// either, because its PGs would stay degraded.
    /// </summary>
    public string? FindReasonToKeep(OsdId osd)
    {
        foreach (PgView pg in GetPgs(osd))
        {
            if (!pg.States.HasFlag(PgStates.Active) || pg.States.HasFlag(PgStates.Stale))
            {
                return $"pg {pg.Pg} is not active";
            }

            if (pg.Mapping.Acting.Length > 1 && pg.Mapping.Acting.Where(static o => o.IsValid).All(_map.IsSlow))
            {
                return $"all OSDs of pg {pg.Pg} are slow, which suggests that they are overloaded";
            }
        }

        return FindEndangeredPg() ?? ForecastMarkOut(osd)?.Blocker ?? FindLackOfRoom(osd);
    }

    /// <summary>Returns why an OSD that can be drained must stay up in the meantime, or null.</summary>
    public string? FindReasonNotToHold(OsdId osd)
    {
        if (_map.Flags.HasFlag(OsdMapFlags.NoDown))
        {
            return "nodown is set";
        }

        for (int id = 0; id < _map.Osds.Length; id++)
        {
            OsdId other = new(id);
            if (_map.Osds[id] is { SlowDisk: SlowDiskState.Held } && _map.GetHostId(other) != _map.GetHostId(osd))
            {
                return $"{other} on another host is already kept down";
            }
        }

        HashSet<OsdId> stopping = [osd, .. input.State.InMaintenance, .. input.State.Operations.GetStopping(_map)];
        foreach (PgView pg in GetPgs(osd))
        {
            int remaining = pg.CompleteReplicas.Count(replica => !stopping.Contains(replica));
            if (remaining < GetSafeReplicaCount(_map.Pools[pg.Pg.Pool]))
            {
                return $"pg {pg.Pg} would have too few replicas without it";
            }
        }

        return FindInconsistentPg();
    }

    /// <summary>Returns the number of replicas with which a PG is active, and keeps its data if one more is lost.</summary>
    private static int GetSafeReplicaCount(Pool pool)
    {
        int neededToRead = pool.Type == PoolType.Erasure ? pool.DataShards : 1;
        return Math.Max(pool.MinSize, neededToRead + 1);
    }

    private static int CountOsds(IEnumerable<OsdId> set) => set.Count(static osd => osd.IsValid);

    private bool IsBackfillTarget(PgView pg, OsdId osd)
    {
        int upPosition = pg.Mapping.Up.IndexOf(osd);
        if (upPosition < 0)
        {
            return false;
        }

        // An OSD can serve one shard while it receives another.
        int actingPosition = pg.Mapping.Acting.IndexOf(osd);
        bool isSharded = _map.Pools[pg.Pg.Pool].Type == PoolType.Erasure;
        return isSharded ? actingPosition != upPosition : actingPosition < 0;
    }

    private IEnumerable<PgView> GetPgs(OsdId osd) =>
        Seen.Pgs.Where(pg => pg.Mapping.Acting.Contains(osd) || pg.Mapping.Up.Contains(osd));

    /// <summary>All PGs count, because the map no longer shows which of them were on an OSD that is out.</summary>
    private string? FindEndangeredPg()
    {
        foreach (PgView pg in Seen.Pgs)
        {
            Pool pool = _map.Pools[pg.Pg.Pool];
            bool lacksReplicas = CountOsds(pg.Mapping.Acting) < Math.Min(GetSafeReplicaCount(pool), pool.Size);
            bool lacksData = (pg.States & (PgStates.Down | PgStates.Incomplete)) != 0 || pg.Stat?.ObjectsUnfound > 0;
            if (lacksReplicas || lacksData)
            {
                return $"pg {pg.Pg} has too few replicas";
            }
        }

        return null;
    }

    /// <summary>
    /// The slow OSD may have the only good replica of an inconsistent object. All PGs count, because the map does not
    /// show which of them are on an OSD that is down.
    /// </summary>
    private string? FindInconsistentPg()
    {
        PgView? inconsistent = Seen.Pgs.FirstOrDefault(static pg => pg.States.HasFlag(PgStates.Inconsistent));
        return inconsistent is null ? null : $"pg {inconsistent.Pg} is inconsistent";
    }

    /// <summary>Returns whether and when the OSD would be marked out automatically if it were down.</summary>
    private MarkOutForecast? ForecastMarkOut(OsdId osd)
    {
        MonitorState state = input.State;
        OsdState current = _map.GetOsd(osd)!;
        if (current.Up)
        {
            OsdRecord record = state.GetOsdRecord(osd) with { DownSinceUnixMs = input.NowMs };
            state = state with
            {
                Map = WithOsd(osd, current with { Up = false }),
                Osds = state.Osds.SetItem(osd, record),
            };
        }

        var forecasts = AutoOutPolicy.Forecast(state, input.Options, input.NowMs, leaderForMs: long.MaxValue);
        return forecasts.FirstOrDefault(forecast => forecast.Osd == osd);
    }

    private string? FindLackOfRoom(OsdId osd)
    {
        OsdMap markedOut = MarkOut(osd);
        foreach (PgView pg in GetPgs(osd))
        {
            int placed = CountOsds(markedOut.MapPg(pg.Pg).Up);
            bool isLeftOnOsd = !pg.Mapping.Up.Contains(osd) && placed < CountOsds(pg.Mapping.Acting);
            if (isLeftOnOsd || placed < CountOsds(pg.Mapping.Up))
            {
                return $"no other OSD can take its replica of pg {pg.Pg}";
            }
        }

        return FindLackOfSpace(osd);
    }

    private string? FindLackOfSpace(OsdId osd) => CapacityChecker.Check(MarkOut(osd), Seen, before: _map);

    private OsdMap MarkOut(OsdId osd) => WithOsd(osd, _map.GetOsd(osd)! with { Weight = 0 });

    private OsdMap WithOsd(OsdId osd, OsdState state) => _map with { Osds = _map.Osds.SetItem(osd.Value, state) };
}
