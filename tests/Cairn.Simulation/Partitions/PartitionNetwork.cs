using Cairn.Maps;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Partitions;

/// <summary>Records which OSDs cannot connect to which others.</summary>
/// <param name="hosts">The number of each OSD's host.</param>
internal sealed class PartitionNetwork(int[] hosts)
{
    private readonly bool[,] _isBlocked = new bool[hosts.Length, hosts.Length];

    /// <summary>Whether a blocked connection is refused, as by some firewalls, instead of timing out.</summary>
    public bool RefusesConnections { get; private set; }

    public bool CanConnect(OsdId from, OsdId to) => !_isBlocked[from.Value, to.Value];

    public bool IsIntact(OsdId a, OsdId b) => CanConnect(a, b) && CanConnect(b, a);

    public void Heal() => Array.Clear(_isBlocked);

    public void Cut(CutPattern pattern, SeededRandom random)
    {
        RefusesConnections = random.NextBool(0.2);
        List<int> order = [.. hosts.Distinct()];
        random.Shuffle(order);
        int firstSiteSize = 1 + random.NextBelow(order.Count - 1);
        bool[] isPairBlocked = [.. Enumerable.Range(0, order.Count * order.Count).Select(_ => random.NextBool(0.3))];

        for (int from = 0; from < hosts.Length; from++)
        {
            for (int to = 0; to < hosts.Length; to++)
            {
                int a = order.IndexOf(hosts[from]);
                int b = order.IndexOf(hosts[to]);
                _isBlocked[from, to] = pattern switch
                {
                    CutPattern.TwoSites => (a < firstSiteSize) != (b < firstSiteSize),
                    CutPattern.IsolatedHost => (a == 0) != (b == 0),
                    CutPattern.SingleLink => a + b == 1,
                    CutPattern.Chain => Math.Abs(a - b) > 1,
                    CutPattern.OneWay => a != b && isPairBlocked[(a * order.Count) + b],
                    CutPattern.RandomOsds => from != to && random.NextBool(0.1),
                    _ => false,
                };
            }
        }
    }
}
