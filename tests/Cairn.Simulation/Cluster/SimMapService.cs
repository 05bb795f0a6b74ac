using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Pg.Info;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Stores the maps of <see cref="SimMonitor"/> and sends them to OSDs and clients. Trimming only stops a map from being
/// served, so checkers can still read every epoch.
/// </summary>
internal sealed class SimMapService(SimCluster simCluster, SimMonitor monitor)
{
    private const long LateMapMinUs = 500_000;
    private const long LateMapMaxUs = 4_000_000;

    private static readonly Epoch FirstEpoch = new(1);

    private readonly List<OsdMap> _maps = [];

    /// <summary>The map of every epoch, in order, including those that have been trimmed.</summary>
    public IReadOnlyList<OsdMap> All => _maps;

    public OsdMap Newest => _maps[^1];

    /// <summary>The oldest map that the monitors retain.</summary>
    public Epoch Oldest { get; private set; } = FirstEpoch;

    public void Add(OsdMap map) => _maps.Add(map);

    public OsdMap Get(Epoch epoch) => _maps[(int)epoch.Value - 1];

    /// <summary>Sends the maps after an epoch to every subscriber. Some subscribers get them seconds late.</summary>
    public void Publish(Epoch after)
    {
        foreach (Address subscriber in simCluster.Subscribers)
        {
            if (simCluster.Random.NextBool(simCluster.Options.LateMapShare))
            {
                long delayUs = simCluster.Random.NextInRange(LateMapMinUs, LateMapMaxUs);
                simCluster.Events.Schedule(delayUs, () => SendMaps(subscriber, after));
            }
            else
            {
                SendMaps(subscriber, after);
            }
        }
    }

    /// <summary>
    /// Sends a subscriber the maps after an epoch, or only the newest if that epoch has been trimmed.
    /// </summary>
    public void SendMaps(Address to, Epoch after)
    {
        if (monitor.RolledBack is not null)
        {
            SendRolledBackMaps(monitor.RolledBack, to, after);
            return;
        }

        IReadOnlyList<OsdMap> maps = after < Oldest ? [Newest] : GetMapsFrom(after.Next);
        MapVersion? historyPoint = monitor.State.Digests.FindNearest(after);
        Send(to, maps, historyPoint, Oldest);
    }

    /// <inheritdoc cref="SimMonitor.OnHistoryRequest"/>
    public void OnHistoryRequest(SimOsd by, Epoch from, Action<IReadOnlyList<OsdMap>> answer)
    {
        int processNumber = by.ProcessNumber;
        by.SendToMonitor(Serve);

        void Serve()
        {
            if (monitor.HasLostHistory)
            {
                return; // The OSD detects that these monitors have the wrong history, and retries.
            }

            IReadOnlyList<OsdMap> maps = GetHistory(from);
            simCluster.Network.Send(Address.Monitor, by.Address, () =>
                by.RunInProcess(processNumber, () => answer(maps))
            );
        }
    }

    /// <summary>
    /// Trims old maps. PGs that are not clean need all maps since they were last clean, to determine which OSDs may
    /// have their writes.
    /// </summary>
    public void Trim()
    {
        uint newest = Newest.Epoch.Value;
        uint needed = newest;
        foreach (PgId pg in PlacementCache.ListPgs(Newest))
        {
            needed = Math.Min(needed, GetOldestNeededEpoch(pg).Value);
        }

        uint alwaysKeptFrom = newest - Math.Min(newest, simCluster.Options.MonitorMapsMin);
        uint neverKeptBefore = newest - Math.Min(newest, simCluster.Options.MonitorMapsMax);
        uint oldest = Math.Min(needed, alwaysKeptFrom);
        oldest = Math.Max(oldest, neverKeptBefore);
        if (oldest > Oldest.Value)
        {
            Oldest = new Epoch(oldest);
        }
    }

    private Epoch GetOldestNeededEpoch(PgId pg)
    {
        if (!simCluster.Stats.TryGetValue(pg, out PgStats? stats))
        {
            return Epoch.None;
        }

        return stats.LastEpochClean > Epoch.None ? stats.LastEpochClean : stats.Created;
    }

    private IReadOnlyList<OsdMap> GetHistory(Epoch from)
    {
        if (from == Epoch.None)
        {
            return GetMapsFrom(Oldest);
        }

        return from < Oldest ? [] : GetMapsFrom(from);
    }

    private IReadOnlyList<OsdMap> GetMapsFrom(Epoch epoch) => [.. _maps.Skip((int)epoch.Value - 1)];

    private void SendRolledBackMaps(RolledBackMonitors rolledBack, Address to, Epoch after)
    {
        if (after <= rolledBack.Origin.Epoch)
        {
            // A subscriber that has seen none of the lost epochs could be misled. It checks with the leader first,
            // which has learned of the loss from the other OSDs.
            return;
        }

        bool fullMapOnly = simCluster.Random.NextBool(0.5);
        IReadOnlyList<OsdMap> maps = rolledBack.GetMapsAfter(after, fullMapOnly);
        MapVersion? historyPoint = rolledBack.State.Digests.FindNearest(after);
        Send(to, maps, historyPoint, oldest: FirstEpoch);
    }

    private void Send(Address to, IReadOnlyList<OsdMap> maps, MapVersion? historyPoint, Epoch oldest)
    {
        if (maps.Count > 0)
        {
            simCluster.Network.Send(Address.Monitor, to, () =>
                simCluster.GetSubscriber(to).OnMaps(maps, historyPoint, oldest)
            );
        }
    }
}
