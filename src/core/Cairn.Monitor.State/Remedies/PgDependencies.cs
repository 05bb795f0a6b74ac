using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Remedies;

/// <summary>Summarizes how the PGs depend on the OSDs that are down, from which the risk of giving one up follows.</summary>
/// <remarks>
/// A replacement waits until every PG is active without its OSD, so it cannot lose data. Once the OSD has been marked
/// lost, it no longer waits, and is safe only if no PG needs that OSD.
/// </remarks>
internal sealed class PgDependencies
{
    private const PgStates StuckStates = PgStates.Down | PgStates.Incomplete | PgStates.Peered;

    /// <summary>The OSDs that may have data that a PG lacks.</summary>
    private readonly HashSet<int> _neededOsds = [];

    private bool _lacksData;

    /// <summary>Whether a PG may lack data, and cannot say which OSDs may have it.</summary>
    private bool _mayNeedAnyOsd;

    public PgDependencies(OsdMap map, IEnumerable<PgView> pgs)
    {
        foreach (PgView view in pgs)
        {
            Add(map, view);
        }
    }

    public bool AreAllClean { get; private set; } = true;

    /// <summary>Whether every PG is active and has no unfound objects, so that it can be recovered on other OSDs.</summary>
    public bool AreAllActive { get; private set; } = true;

    /// <summary>Whether a PG keeps replacements waiting, and will not stop doing so by itself.</summary>
    public bool BlocksReplacements { get; private set; }

    /// <summary>Whether the steps that replace an OSD that is down can destroy the last copy of some data.</summary>
    public bool CanLoseDataWith(OsdId osd, OsdState state)
    {
        // An OSD that has never started has no data.
        bool skipsWait = BlocksReplacements || state.IsMarkedLost;
        if (state.New || !skipsWait)
        {
            return false;
        }

        // A PG forgets an OSD that is out once it is clean without it, but the OSD still has its old copy.
        bool mayHaveOldCopy = _lacksData && !state.In;
        return _mayNeedAnyOsd || mayHaveOldCopy || _neededOsds.Contains(osd.Value);
    }

    private void Add(OsdMap map, PgView view)
    {
        PgStat? stat = view.Stat;
        if (stat is null || view.States.HasFlag(PgStates.Stale))
        {
            AddUnknownPg();
            BlocksReplacements = true;
            return;
        }

        bool isActive = view.States.HasFlag(PgStates.Active);
        bool isPeering = !isActive && (view.States & StuckStates) == PgStates.None;
        if (isPeering)
        {
            AddUnknownPg();
            return;
        }

        // An OSD that is down may have the only good copy of an inconsistent object. The PG can still be recovered on
        // other OSDs, and has to be, because only a clean PG can be repaired.
        bool isIntact = stat.ObjectsUnfound == 0 && stat.ScrubErrors == 0;
        if (isActive && isIntact)
        {
            AreAllClean &= view.States.HasFlag(PgStates.Clean);
            return;
        }

        AreAllClean = false;
        AreAllActive &= isActive && stat.ObjectsUnfound == 0;
        BlocksReplacements = true;

        int copiesWithAllData = Math.Max(1, map.Pools[view.Pg.Pool].DataShards);
        bool isPeered = view.States.HasFlag(PgStates.Peered);
        if (isPeered && isIntact && view.CompleteReplicas.Count() >= copiesWithAllData)
        {
            return;
        }

        _lacksData = true;
        _mayNeedAnyOsd |= stat.PossibleHolders.Count == 0;
        _neededOsds.UnionWith(stat.PossibleHolders);
    }

    private void AddUnknownPg()
    {
        AreAllClean = false;
        AreAllActive = false;
        _mayNeedAnyOsd = true;
    }
}
