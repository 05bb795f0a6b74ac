using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.State.Applying;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// A client: finds the primary by its own map, sends, and sends again, with the same request id, when the map moves the PG, the connection
/// breaks, the OSD drops the operation, or for no reason at all.
/// </summary>
public sealed class SimClient : INetworkNode, IMapSubscriber
{
    private const long LateCopyMaxUs = 4_000_000;

    private readonly World _world;
    private readonly SortedDictionary<ulong, Pending> _pending = [];
    private readonly List<Order> _orders = [];
    private readonly Queue<Action> _heldBack = new();
    private OsdMap _map;
    private ulong _sequence;
    private Epoch _snapshotEpoch;

    public SimClient(World world, int number, string entity, uint generation)
    {
        _world = world;
        Number = number;
        Generation = generation;
        Rights = new ClientRights(entity, generation);
        Identity = world.Random.NextULong();
        _map = world.Monitor.Map;
        world.Network.Attach(Address, this);
        world.Events.After(world.Random.Between(0, 1_000_000), Tick);
    }

    public int Number { get; }

    /// <summary>The number that it drew at its start.</summary>
    public ulong Identity { get; }

    public ClientRights Rights { get; }

    public string Entity => Rights.Entity;

    /// <summary>That of its certificate.</summary>
    public uint Generation { get; }

    /// <summary>Names this process alone.</summary>
    public string BanKey => string.Create(CultureInfo.InvariantCulture, $"{Entity}:{Identity}");

    /// <summary>Its ban was ordered.</summary>
    public bool IsBanned { get; set; }

    public Address Address => Address.Client(Number);

    public bool IsRunning { get; private set; } = true;

    /// <summary>Halted as by SIGSTOP.</summary>
    public bool IsPaused { get; private set; }

    public OsdMap Map => _map;

    public int Life => 0;

    public int PendingCount => _pending.Count;

    public IEnumerable<Operation> PendingOperations => _pending.Values.Select(static p => p.Operation).OfType<Operation>();

    /// <summary>Whether the request changes nothing, and has no answer yet.</summary>
    public bool WaitsToRead(RequestId id) => _pending.TryGetValue(id.Sequence, out Pending? p) && !p.Steps.Any(static s => s.IsWrite);

    /// <summary>Dies with its operations unanswered: each may still take effect, once, or not.</summary>
    public void Kill()
    {
        IsRunning = false;
        IsPaused = false;
        _heldBack.Clear();
        _orders.Clear();
        _pending.Clear();
    }

    public void Pause() => IsPaused = IsRunning;

    public void Resume()
    {
        IsPaused = false;
        while (!IsPaused && _heldBack.TryDequeue(out Action? action))
        {
            action();
        }
    }

    /// <param name="answered">Called with the answer; never, if there is none.</param>
    public Operation Submit(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> answered)
    {
        var id = new RequestId(Identity, ++_sequence);
        Operation operation = _world.Operations.Invoked(Number, id, target, steps);
        Begin(new Pending(id, target, null, steps, operation, answered));
        return operation;
    }

    /// <summary>Asks a PG, not an object.</summary>
    public void Ask(PgId pg, ObjectOp step, Action<OsdOpReply> answered) =>
        Begin(new Pending(new RequestId(Identity, ++_sequence), null, pg, [step], null, answered));

    /// <summary>Does something to an object that only the caller judges.</summary>
    public void Ask(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> answered) =>
        Begin(new Pending(new RequestId(Identity, ++_sequence), target, null, steps, null, answered));

    /// <summary>Has the monitors change something: asked again, under one id, until they answer.</summary>
    public void Command(Command command, Action<ChangeResult> answered)
    {
        var order = new Order(command, answered);
        _orders.Add(order);
        Send(order);
    }

    public void MapsReceived(IReadOnlyList<OsdMap> maps, MapPoint? past, Epoch oldest)
    {
        if (IsHeldBack(() => MapsReceived(maps, past, oldest)))
        {
            return;
        }

        OsdMap newest = maps[^1];
        if (!IsRunning || !_map.IsFollowedBy(maps, past))
        {
            return;
        }

        OsdMap before = _map;
        _map = newest;
        ForgetRemovedPools();
        foreach (Pending pending in _pending.Values)
        {
            if (!pending.IsSent || TargetIn(before, pending) != TargetIn(newest, pending))
            {
                Send(pending);
            }
        }
    }

    public void OpDropped(OsdId by, RequestId id, Epoch epoch)
    {
        if (IsHeldBack(() => OpDropped(by, id, epoch)))
        {
            return;
        }

        if (!_pending.TryGetValue(id.Sequence, out Pending? pending))
        {
            return;
        }

        if (_map.Epoch >= epoch && TargetIn(_map, pending).Osd != by)
        {
            Send(pending);
        }
        else
        {
            pending.IsSent = false;
            RequestMaps();
        }
    }

    public void ReplyReceived(OsdOpReply reply)
    {
        if (IsHeldBack(() => ReplyReceived(reply)))
        {
            return;
        }

        if (!IsRunning || !_pending.Remove(reply.Id.Sequence, out Pending? pending))
        {
            return; // The answer to a copy sent again.
        }

        _snapshotEpoch = reply.SnapshotEpoch > _snapshotEpoch ? reply.SnapshotEpoch : _snapshotEpoch;
        if (reply.Status is OpStatus.NoSuchPool or OpStatus.Blocklisted)
        {
            return; // It may have been done before that, or not.
        }

        // The same if it is fenced off, but then it goes on with something else.
        if (pending.Operation is { } operation && reply.Status != OpStatus.Fenced)
        {
            _world.Operations.Answered(operation, reply);
            if (_world.Log.IsKept)
            {
                _world.Trace($"client.{Number}: {OperationText.Of(operation)}");
            }
        }

        pending.Answered(reply);
    }

    public void ConnectionLost(Address other)
    {
        if (IsHeldBack(() => ConnectionLost(other)))
        {
            return;
        }

        foreach (Pending pending in _pending.Values)
        {
            if (other.Role == Role.Osd && TargetIn(_map, pending).Osd == other.Osd)
            {
                Send(pending);
            }
        }
    }

    private void RequestMaps()
    {
        Epoch after = _map.Epoch;
        _world.Network.Send(Address, Address.Monitor, () => _world.Monitor.MapsRequested(Address, after));
    }

    private void Tick()
    {
        if (!IsRunning)
        {
            return;
        }

        _world.Events.After(_world.Random.Between(500_000, 1_500_000), Tick);
        if (IsPaused)
        {
            return;
        }

        RequestMaps();
        _orders.ForEach(Send);
        ForgetRemovedPools();
        foreach (Pending pending in _pending.Values)
        {
            if (!pending.IsSent || _world.Random.Chance(0.2))
            {
                Send(pending);
            }
        }
    }

    // Whether an operation on a pool that is gone was done before, nobody will see.
    private void ForgetRemovedPools()
    {
        foreach (ulong sequence in _pending.Where(p => _map.HasRemoved(p.Value.Pool)).Select(static p => p.Key).ToList())
        {
            _pending.Remove(sequence);
        }
    }

    private Target TargetIn(OsdMap map, Pending pending)
    {
        if (!map.Pools.TryGetValue(pending.Pool, out Pool? pool))
        {
            return default;
        }

        PgId pg = pending.Pg ?? new PgId(pool.Id, ObjectHash.StableMod(pending.Object!.Hash, pool.PgNum, ObjectHash.MaskFor(pool.PgNum)));
        OsdId primary = _world.Placement.Map(map, pg).ActingPrimary;
        return new Target(pg, primary, map.Osd(primary)?.DataAddress ?? "");
    }

    private void Send(Pending pending)
    {
        Target target = TargetIn(_map, pending);
        pending.IsSent = target.Address is { Length: > 0 };
        if (!pending.IsSent)
        {
            return; // Nobody leads the PG: a later map will tell who.
        }

        var op = new OsdOp(pending.Id, target.Pg, pending.Object, _map.Epoch, pending.Steps)
        {
            SnapshotEpoch = _snapshotEpoch > _map.Epoch ? _snapshotEpoch : Epoch.None,
            AgeMs = pending.SentUs == 0 ? 0 : (uint)((_world.Events.NowUs - pending.SentUs) / 1000) + 1,
            BegunIn = pending.BegunIn,
        };
        pending.SentUs = pending.SentUs == 0 ? _world.Events.NowUs : pending.SentUs;
        SimOsd osd = _world.Osds[target.Osd.Value];
        long leftUs = _world.Events.NowUs;
        void Arrive() => osd.Run(() => osd.Process!.ClientOpReceived(op.HeldUp((_world.Events.NowUs - leftUs) / 1000), this));
        _world.Network.Send(Address, osd.Address, Arrive);
        if (_world.Random.Chance(_world.Options.LateCopyShare))
        {
            _world.Events.After(_world.Random.Between(20_000, LateCopyMaxUs), Arrive);
        }
    }

    private void Begin(Pending pending)
    {
        pending.BegunIn = _map.Epoch;
        _pending.Add(pending.Id.Sequence, pending);
        Send(pending);
    }

    private void Send(Order order) => _world.Network.Send(Address, Address.Monitor, () => _world.Monitor.Order(order.Command, result =>
        _world.Network.Send(Address.Monitor, Address, () => Answered(order, result))));

    private void Answered(Order order, ChangeResult result)
    {
        if (!IsHeldBack(() => Answered(order, result)) && _orders.Remove(order))
        {
            order.Answered(result);
        }
    }

    private bool IsHeldBack(Action arrival)
    {
        if (IsPaused)
        {
            _heldBack.Enqueue(arrival);
        }

        return IsPaused;
    }

    private readonly record struct Target(PgId Pg, OsdId Osd, string Address);

    private sealed record Order(Command Command, Action<ChangeResult> Answered);

    private sealed class Pending(
        RequestId id, ObjectId? target, PgId? pg, IReadOnlyList<ObjectOp> steps, Operation? operation, Action<OsdOpReply> answered)
    {
        public RequestId Id => id;

        /// <summary>Null: it is about <see cref="Pg"/>.</summary>
        public ObjectId? Object => target;

        public PgId? Pg => pg;

        public long Pool => target?.Pool ?? pg!.Value.Pool;

        public IReadOnlyList<ObjectOp> Steps => steps;

        /// <summary>Null: no checker judges it.</summary>
        public Operation? Operation => operation;

        public Action<OsdOpReply> Answered => answered;

        public bool IsSent { get; set; }

        /// <summary>The epoch of the map by which the client decided on it.</summary>
        public Epoch BegunIn { get; set; }

        /// <summary>First; 0: never.</summary>
        public long SentUs { get; set; }
    }
}
