using Cairn.Maps;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Partitions;

/// <summary>
/// Breaks links between 2 to 7 hosts, disturbs the cluster while they stay broken, and repairs them. After each step,
/// the monitors must have chosen a set of OSDs that can reach each other, and must keep it.
/// </summary>
public sealed class PartitionSimulation
{
    private const long SettleMs = 120_000;
    private const long ObserveMs = 30_000;

    private readonly SeededRandom _random;
    private readonly PartitionCluster _cluster;
    private readonly int[] _hosts;
    private readonly List<string> _violations = [];

    private PartitionSimulation(ulong seed)
    {
        _random = new SeededRandom(seed);
        List<int> hosts = [];
        int hostCount = 2 + _random.NextBelow(6);
        int maxOsdsPerHost = 1 + _random.NextBelow(3);
        for (int host = 0; host < hostCount; host++)
        {
            hosts.AddRange(Enumerable.Repeat(host, 1 + _random.NextBelow(maxOsdsPerHost)));
        }

        _random.Shuffle(hosts);
        _hosts = [.. hosts];
        _cluster = new PartitionCluster(_hosts, _random);
    }

    private PartitionOsd[] UpOsds => [.. _cluster.Osds.Where(osd => _cluster.Map.IsUp(osd.Id))];

    private PartitionOsd[] HeldOsds => [.. _cluster.Osds.Where(osd => osd.IsRunning && !_cluster.Map.IsUp(osd.Id))];

    /// <summary>Runs one history. Returns its violations and its changes to the up set, or null if it passed.</summary>
    public static string? Run(CutPattern pattern, ulong seed) => new PartitionSimulation(seed).Run(pattern);

    private string? Run(CutPattern pattern)
    {
        _cluster.RunFor(_random.NextInRange(0, 30_000));
        _cluster.Network.Cut(pattern, _random);
        _cluster.RunFor(_random.NextInRange(0, 20_000));
        if (_random.NextBool(0.3))
        {
            _cluster.ChangeLeader();
        }

        CheckSettles("after the cut");

        Action[] disturbances = [KillUpOsds, KillUpHost, RestartOsds, PauseOsds];
        Action disturb = _random.Pick(disturbances);
        disturb();
        CheckSettles($"after {disturb.Method.Name}");

        _cluster.Network.Heal();
        foreach (PartitionOsd osd in _cluster.Osds.Where(static osd => !osd.IsRunning))
        {
            osd.Restart();
        }

        CheckSettles("after the repair");
        if (_violations.Count == 0)
        {
            return null;
        }

        string heading = $"{pattern}, with OSDs on hosts {string.Join(' ', _hosts)}";
        return string.Join('\n', [heading, .. _violations, .. _cluster.Changes]);
    }

    /// <summary>Kills the whole surviving side, and with it every witness, unless no other OSD would be left.</summary>
    private void KillUpOsds()
    {
        int spared = HeldOsds.Length == 0 ? 1 : 0;
        foreach (PartitionOsd osd in UpOsds.Skip(spared))
        {
            osd.Kill();
        }
    }

    private void KillUpHost()
    {
        int host = _hosts[_random.Pick(UpOsds).Id.Value];
        foreach (PartitionOsd osd in _cluster.Osds.Where(osd => _hosts[osd.Id.Value] == host))
        {
            osd.Kill();
        }
    }

    private void RestartOsds()
    {
        List<PartitionOsd> osds = _random.PickSome(_cluster.Osds, 0.5);
        foreach (PartitionOsd osd in osds)
        {
            osd.Kill();
        }

        _cluster.RunFor(_random.NextInRange(0, 30_000));
        foreach (PartitionOsd osd in osds)
        {
            osd.Restart();
        }
    }

    private void PauseOsds()
    {
        List<PartitionOsd> osds = _random.PickSome(_cluster.Osds, 0.5);
        foreach (PartitionOsd osd in osds)
        {
            osd.IsPaused = true;
        }

        // They resume one after another, so that their pauses have different lengths.
        foreach (PartitionOsd osd in osds)
        {
            _cluster.RunFor(_random.NextInRange(0, 15_000));
            osd.IsPaused = false;
        }
    }

    private void CheckSettles(string phase)
    {
        _cluster.RunFor(SettleMs);
        CheckUpSet(phase);

        // A hold is in the map, so it must outlast both the leader and the process of the held OSD.
        int changeCount = _cluster.Changes.Count;
        _cluster.RunFor(ObserveMs / 2);
        _cluster.ChangeLeader();
        foreach (PartitionOsd osd in _random.PickSome(HeldOsds, 0.5))
        {
            osd.Restart();
        }

        _cluster.RunFor(ObserveMs);
        if (_cluster.Changes.Count > changeCount)
        {
            _violations.Add($"{phase}, the up set still changes: {_cluster.Changes[changeCount]}");
        }
    }

    private void CheckUpSet(string phase)
    {
        PartitionOsd[] up = UpOsds;
        if (up.Length == 0)
        {
            _violations.Add($"{phase}, no OSD is up");
        }

        foreach (PartitionOsd osd in up)
        {
            if (!osd.IsRunning)
            {
                _violations.Add($"{phase}, {osd.Id} is up although it is dead");
            }

            foreach (OsdId peer in osd.Peers.Where(peer => !_cluster.Network.IsIntact(osd.Id, peer)))
            {
                _violations.Add($"{phase}, {osd.Id} and its peer {peer} are up although their link is broken");
            }
        }

        // This also requires that all OSDs return once the links are repaired.
        foreach (PartitionOsd osd in HeldOsds)
        {
            if (up.All(other => _cluster.Network.IsIntact(osd.Id, other.Id)))
            {
                _violations.Add($"{phase}, {osd.Id} is down although it can reach every OSD that is up");
            }
        }
    }
}
