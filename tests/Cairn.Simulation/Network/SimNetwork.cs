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
    private const long LossNoticeMinUs = 1_000;
    private const long LossNoticeMaxUs = 1_000_000;

    private readonly Dictionary<DirectedLink, LinkState> _links = [];
    private readonly Dictionary<Address, INetworkNode> _nodes = [];
    private readonly HashSet<DirectedLink> _blocked = [];

    /// <summary>The number of messages delivered so far.</summary>
    public long Delivered { get; private set; }

    public bool IsFullyConnected => _blocked.Count == 0;

    public void Attach(Address address, INetworkNode node) => _nodes[address] = node;

    /// <param name="deliver">Runs at the receiver when the message arrives.</param>
    /// <param name="onLost">Runs instead if the message is lost.</param>
    public void Send(Address from, Address to, Action deliver, Action? onLost = null)
    {
        LinkState link = GetLink(from, to);
        if (IsBlocked(from, to) || !_nodes[to].IsRunning)
        {
            LoseMessage(from, to, onLost);
            return;
        }

        // A message cannot overtake an earlier one on the same link.
        long latencyUs = PickLatencyUs() + link.ExtraUs;
        long arrivalUs = Math.Max(events.NowUs + latencyUs, link.LastArrivalUs);
        link.LastArrivalUs = arrivalUs;

        int session = link.Session;
        int processNumber = _nodes[to].ProcessNumber;
        events.Schedule(arrivalUs - events.NowUs, Arrive);

        void Arrive()
        {
            // A message in flight is lost if the connection breaks, the receiver dies, or the link is cut.
            bool isSameConnection = link.Session == session;
            if (!isSameConnection || !IsStillRunning(to, processNumber) || IsBlocked(from, to))
            {
                LoseMessage(from, to, onLost);
                return;
            }

            Delivered++;
            deliver();
        }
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
    public void Block(Address from, Address to) => _blocked.Add(new DirectedLink(from, to));

    public void Block(IEnumerable<DirectedLink> links) => _blocked.UnionWith(links);

    public void Unblock(Address from, Address to) => _blocked.Remove(new DirectedLink(from, to));

    public void Unblock(IEnumerable<DirectedLink> links) => _blocked.ExceptWith(links);

    public void UnblockAll() => _blocked.Clear();

    /// <summary>Simulates a congested link on which every message takes this much longer.</summary>
    public void Delay(Address from, Address to, long extraUs) => GetLink(from, to).ExtraUs = extraUs;

    public void ClearDelays()
    {
        foreach (LinkState link in _links.Values)
        {
            link.ExtraUs = 0;
        }
    }

    public bool IsBlocked(Address from, Address to) => _blocked.Contains(new DirectedLink(from, to));

    /// <summary>Breaks all connections of a node that died, as its peers would see them refused or reset.</summary>
    public void BreakAll(Address address)
    {
        foreach (Address other in _nodes.Keys.Where(o => o != address))
        {
            Break(address, other);
        }
    }

    private long PickLatencyUs()
    {
        if (random.NextBool(options.SlowShare))
        {
            return random.NextInRange(options.DelayMaxUs, options.SlowDelayMaxUs);
        }

        return random.NextInRange(options.DelayMinUs, options.DelayMaxUs);
    }

    private bool IsStillRunning(Address address, int processNumber)
    {
        INetworkNode node = _nodes[address];
        return node.ProcessNumber == processNumber && node.IsRunning;
    }

    private void LoseMessage(Address from, Address to, Action? onLost)
    {
        NotifyLoss(from, to);
        onLost?.Invoke();
    }

    /// <summary>
    /// Notifies a sender of losses late and at a limited rate, as a TCP stack does after its retries.
    /// </summary>
    private void NotifyLoss(Address sender, Address receiver)
    {
        LinkState link = GetLink(sender, receiver);
        if (link.IsNoticePending)
        {
            return;
        }

        link.IsNoticePending = true;
        int processNumber = _nodes[sender].ProcessNumber;
        long delayUs = random.NextInRange(LossNoticeMinUs, LossNoticeMaxUs);
        events.Schedule(delayUs, () =>
        {
            link.IsNoticePending = false;
            if (IsStillRunning(sender, processNumber))
            {
                _nodes[sender].OnConnectionLost(receiver);
            }
        });
    }

    private LinkState GetLink(Address from, Address to)
    {
        var key = new DirectedLink(from, to);
        if (!_links.TryGetValue(key, out LinkState? link))
        {
            link = new LinkState();
            _links[key] = link;
        }

        return link;
    }

    private sealed class LinkState
    {
        public long LastArrivalUs { get; set; }

        /// <summary>The delay that a fault adds to every message.</summary>
        public long ExtraUs { get; set; }

        /// <summary>The number of times that the connection has been broken.</summary>
        public int Session { get; set; }

        /// <summary>Whether the sender is about to be notified of a loss.</summary>
        public bool IsNoticePending { get; set; }
    }
}
