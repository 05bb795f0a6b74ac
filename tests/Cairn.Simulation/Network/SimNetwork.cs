using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Network;

/// <summary>
/// Simulates connections between all nodes. Messages in one direction of a connection arrive in order or not at all,
/// and messages on different connections can be reordered. A connection that breaks loses its in-flight messages in
/// both directions, and both ends are eventually notified.
/// </summary>
public sealed class SimNetwork(EventQueue events, SeededRandom random, NetworkOptions options)
{
    private readonly Dictionary<(Address From, Address To), Link> _links = [];
    private readonly Dictionary<Address, INetworkNode> _nodes = [];
    private readonly HashSet<(Address From, Address To)> _blocked = [];

    /// <summary>The number of messages delivered so far.</summary>
    public long Delivered { get; private set; }

    public bool IsFullyConnected => _blocked.Count == 0;

    public void Attach(Address address, INetworkNode node) => _nodes[address] = node;

    /// <param name="deliver">Runs at the receiver when the message arrives.</param>
    /// <param name="onLost">Runs instead if the message is lost.</param>
    public void Send(Address from, Address to, Action deliver, Action? onLost = null)
    {
        Link link = GetLink(from, to);
        if (_blocked.Contains((from, to)) || !_nodes[to].IsRunning)
        {
            NotifyLoss(from, to);
            onLost?.Invoke();
            return;
        }

        long delay = random.NextBool(options.SlowShare)
            ? random.NextInRange(options.DelayMaxUs, options.SlowDelayMaxUs)
            : random.NextInRange(options.DelayMinUs, options.DelayMaxUs);
        long arrival = Math.Max(events.NowUs + delay + link.ExtraUs, link.LastArrivalUs);
        link.LastArrivalUs = arrival;
        int session = link.Session;
        int processNumber = _nodes[to].ProcessNumber;
        events.Schedule(arrival - events.NowUs, () =>
        {
            // A message in flight is lost if the link is cut, the connection breaks, or the receiver dies.
            if (
                link.Session == session
                && _nodes[to].ProcessNumber == processNumber
                && _nodes[to].IsRunning
                && !_blocked.Contains((from, to))
            )
            {
                Delivered++;
                deliver();
            }
            else
            {
                NotifyLoss(from, to);
                onLost?.Invoke();
            }
        });
    }

    /// <summary>Breaks the connection between two nodes. Both are notified within a second.</summary>
    public void Break(Address a, Address b)
    {
        GetLink(a, b).Session++;
        GetLink(b, a).Session++;
        NotifyLoss(a, b);
        NotifyLoss(b, a);
    }

    /// <summary>Blocks all messages from one node to another. The opposite direction is unaffected.</summary>
    public void Block(Address from, Address to) => _blocked.Add((from, to));

    public void Unblock(Address from, Address to) => _blocked.Remove((from, to));

    public void UnblockAll() => _blocked.Clear();

    /// <summary>Simulates a congested link on which every message takes this much longer.</summary>
    public void Delay(Address from, Address to, long extraUs) => GetLink(from, to).ExtraUs = extraUs;

    public void ClearDelays()
    {
        foreach (Link link in _links.Values)
        {
            link.ExtraUs = 0;
        }
    }

    public bool IsBlocked(Address from, Address to) => _blocked.Contains((from, to));

    /// <summary>Breaks all connections of a node that died, as its peers would see them refused or reset.</summary>
    public void BreakAll(Address address)
    {
        foreach (Address other in _nodes.Keys.Where(o => o != address))
        {
            Break(address, other);
        }
    }

    // A sender is notified of losses late and at a limited rate, as by a TCP stack after its retries.
    private void NotifyLoss(Address at, Address other)
    {
        Link link = GetLink(at, other);
        if (link.NoticePending)
        {
            return;
        }

        link.NoticePending = true;
        int processNumber = _nodes[at].ProcessNumber;
        events.Schedule(random.NextInRange(1_000, 1_000_000), () =>
        {
            link.NoticePending = false;
            if (_nodes[at].ProcessNumber == processNumber && _nodes[at].IsRunning)
            {
                _nodes[at].OnConnectionLost(other);
            }
        });
    }

    private Link GetLink(Address from, Address to)
    {
        if (!_links.TryGetValue((from, to), out Link? link))
        {
            _links[(from, to)] = link = new Link();
        }

        return link;
    }

    private sealed class Link
    {
        public long LastArrivalUs { get; set; }

        public long ExtraUs { get; set; }

        /// <summary>Grows when the connection breaks.</summary>
        public int Session { get; set; }

        public bool NoticePending { get; set; }
    }
}
