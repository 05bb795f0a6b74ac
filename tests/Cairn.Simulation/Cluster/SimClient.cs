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
/// A simulated client. It finds the primary with its own map, and resends a request with the same ID when the map moves the PG, the
/// connection breaks, the OSD drops the operation, or at random.
/// </summary>
public sealed class SimClient : INetworkNode, IMapSubscriber
{
    private const long LateCopyMaxUs = 4_000_000;

    private readonly SimCluster _simCluster;
    private readonly SortedDictionary<ulong, Pending> _pending = [];
    private readonly List<PendingCommand> _commands = [];
    private readonly Queue<Action> _deferred = new();
    private OsdMap _map;
    private ulong _sequence;
    private Epoch _snapshotEpoch;

    public SimClient(SimCluster simCluster, int number, string entity, uint generation)
    {
        _simCluster = simCluster;
        Number = number;
        Generation = generation;
        Rights = new ClientPermissions(entity, generation);
        Identity = simCluster.Random.NextULong();
        _map = simCluster.Monitor.Map;
        simCluster.Network.Attach(Address, this);
        simCluster.Events.Schedule(simCluster.Random.NextInRange(0, 1_000_000), Tick);
    }

    public int Number { get; }

    /// <summary>The random ID that it generated at startup.</summary>
    public ulong Identity { get; }

    public ClientPermissions Rights { get; }

    public string Entity => Rights.Entity;

    /// <summary>The generation of its certificate.</summary>
    public uint Generation { get; }

    /// <summary>The blocklist key that identifies only this process.</summary>
    public string BlocklistKey => string.Create(CultureInfo.InvariantCulture, $"{Entity}:{Identity}");

    /// <summary>Whether a command to blocklist it has been submitted.</summary>
    public bool IsBlocklisted { get; set; }

    public Address Address => Address.Client(Number);

    public bool IsRunning { get; private set; } = true;

    /// <summary>Whether it is paused, as by SIGSTOP.</summary>
    public bool IsPaused { get; private set; }

    public OsdMap Map => _map;

    public int ProcessNumber => 0;

    public int PendingCount => _pending.Count;

    public IEnumerable<Operation> PendingOperations => _pending.Values.Select(static p => p.Operation).OfType<Operation>();

    /// <summary>Whether the request is read-only and has no reply yet.</summary>
    public bool IsReadPending(RequestId id) => _pending.TryGetValue(id.Sequence, out Pending? p) && !p.Steps.Any(static s => s.IsWrite);

    /// <summary>Kills the client with its operations unanswered. Each may still take effect once, or not at all.</summary>
    public void Kill()
    {
        IsRunning = false;
        IsPaused = false;
        _deferred.Clear();
        _commands.Clear();
        _pending.Clear();
    }

    public void Pause() => IsPaused = IsRunning;

    public void Resume()
    {
        IsPaused = false;
        while (!IsPaused && _deferred.TryDequeue(out Action? action))
        {
            action();
        }
    }

    /// <param name="onReply">Called with the reply, if there ever is one.</param>
    public Operation Submit(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> onReply)
    {
        var id = new RequestId(Identity, ++_sequence);
        Operation operation = _simCluster.Operations.RecordInvocation(Number, id, target, steps);
        Begin(new Pending(id, target, null, steps, operation, onReply));
        return operation;
    }

    /// <summary>Sends a request to a PG rather than to an object.</summary>
    public void SendUnchecked(PgId pg, ObjectOp step, Action<OsdOpReply> onReply) =>
        Begin(new Pending(new RequestId(Identity, ++_sequence), null, pg, [step], null, onReply));

    /// <summary>Sends an operation on an object that only the caller checks.</summary>
    public void SendUnchecked(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> onReply) =>
        Begin(new Pending(new RequestId(Identity, ++_sequence), target, null, steps, null, onReply));

    /// <summary>Submits a monitor command, retrying with the same ID until there is a reply.</summary>
    public void Command(Command command, Action<ChangeResult> onReply)
    {
        var pendingCommand = new PendingCommand(command, onReply);
        _commands.Add(pendingCommand);
        Send(pendingCommand);
    }

    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past, Epoch oldest)
    {
        if (TryDefer(() => OnMaps(maps, past, oldest)))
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
        DropOpsForRemovedPools();
        foreach (Pending pending in _pending.Values)
        {
            if (!pending.IsSent || GetTarget(before, pending) != GetTarget(newest, pending))
            {
                Send(pending);
            }
        }
    }

    public void OnOpDropped(OsdId by, RequestId id, Epoch epoch)
    {
        if (TryDefer(() => OnOpDropped(by, id, epoch)))
        {
            return;
        }

        if (!_pending.TryGetValue(id.Sequence, out Pending? pending))
        {
            return;
        }

        if (_map.Epoch >= epoch && GetTarget(_map, pending).Osd != by)
        {
            Send(pending);
        }
        else
        {
            pending.IsSent = false;
            RequestMaps();
        }
    }

    public void OnReply(OsdOpReply reply)
    {
        if (TryDefer(() => OnReply(reply)))
        {
            return;
        }

        if (!IsRunning || !_pending.Remove(reply.Id.Sequence, out Pending? pending))
        {
            return; // This is the reply to a resent duplicate.
        }

        _snapshotEpoch = reply.SnapshotEpoch > _snapshotEpoch ? reply.SnapshotEpoch : _snapshotEpoch;
        if (reply.Status is OpStatus.NoSuchPool or OpStatus.Blocklisted)
        {
            return; // The operation may or may not have been applied before that.
        }

        // The same applies if the client is fenced, but then it continues with other work.
        if (pending.Operation is { } operation && reply.Status != OpStatus.Fenced)
        {
            _simCluster.Operations.RecordReply(operation, reply);
            if (_simCluster.Log.IsEnabled)
            {
                _simCluster.Trace($"client.{Number}: {OperationFormatter.Format(operation)}");
            }
        }

        pending.OnReply(reply);
    }

    public void OnConnectionLost(Address other)
    {
        if (TryDefer(() => OnConnectionLost(other)))
        {
            return;
        }

        foreach (Pending pending in _pending.Values)
        {
            if (other.Role == Role.Osd && GetTarget(_map, pending).Osd == other.Osd)
            {
                Send(pending);
            }
        }
    }

    private void RequestMaps()
    {
        Epoch after = _map.Epoch;
        _simCluster.Network.Send(Address, Address.Monitor, () => _simCluster.Monitor.OnMapRequest(Address, after));
    }

    private void Tick()
    {
        if (!IsRunning)
        {
            return;
        }

        _simCluster.Events.Schedule(_simCluster.Random.NextInRange(500_000, 1_500_000), Tick);
        if (IsPaused)
        {
            return;
        }

        RequestMaps();
        _commands.ForEach(Send);
        DropOpsForRemovedPools();
        foreach (Pending pending in _pending.Values)
        {
            if (!pending.IsSent || _simCluster.Random.NextBool(0.2))
            {
                Send(pending);
            }
        }
    }

    // Whether an operation on a removed pool was applied can never be observed.
    private void DropOpsForRemovedPools()
    {
        foreach (ulong sequence in _pending.Where(p => _map.IsPoolRemoved(p.Value.Pool)).Select(static p => p.Key).ToList())
        {
            _pending.Remove(sequence);
        }
    }

    private Target GetTarget(OsdMap map, Pending pending)
    {
        if (!map.Pools.TryGetValue(pending.Pool, out Pool? pool))
        {
            return default;
        }

        PgId pg = pending.Pg
            ?? new PgId(pool.Id, ObjectHash.StableMod(pending.Object!.Hash, pool.PgNum, ObjectHash.GetPgNumMask(pool.PgNum)));
        OsdId primary = _simCluster.PlacementCache.Map(map, pg).ActingPrimary;
        return new Target(pg, primary, map.GetOsd(primary)?.DataAddress ?? "");
    }

    private void Send(Pending pending)
    {
        Target target = GetTarget(_map, pending);
        pending.IsSent = target.Address is { Length: > 0 };
        if (!pending.IsSent)
        {
            return; // The PG has no primary; a later map will assign one.
        }

        var op = new OsdOp(pending.Id, target.Pg, pending.Object, _map.Epoch, pending.Steps)
        {
            SnapshotEpoch = _snapshotEpoch > _map.Epoch ? _snapshotEpoch : Epoch.None,
            AgeMs = pending.SentUs == 0 ? 0 : (uint)((_simCluster.Events.NowUs - pending.SentUs) / 1000) + 1,
            StartEpoch = pending.BegunIn,
        };
        pending.SentUs = pending.SentUs == 0 ? _simCluster.Events.NowUs : pending.SentUs;
        SimOsd osd = _simCluster.Osds[target.Osd.Value];
        long sentUs = _simCluster.Events.NowUs;
        void Arrive() => osd.Run(() => osd.Process!.OnClientOp(op.WithDelay((_simCluster.Events.NowUs - sentUs) / 1000), this));
        _simCluster.Network.Send(Address, osd.Address, Arrive);
        if (_simCluster.Random.NextBool(_simCluster.Options.LateCopyShare))
        {
            _simCluster.Events.Schedule(_simCluster.Random.NextInRange(20_000, LateCopyMaxUs), Arrive);
        }
    }

    private void Begin(Pending pending)
    {
        pending.BegunIn = _map.Epoch;
        _pending.Add(pending.Id.Sequence, pending);
        Send(pending);
    }

    private void Send(PendingCommand pendingCommand) =>
        _simCluster.Network.Send(Address, Address.Monitor, () => _simCluster.Monitor.Submit(pendingCommand.Command, result =>
        _simCluster.Network.Send(Address.Monitor, Address, () => OnCommandReply(pendingCommand, result))));

    private void OnCommandReply(PendingCommand pendingCommand, ChangeResult result)
    {
        if (!TryDefer(() => OnCommandReply(pendingCommand, result)) && _commands.Remove(pendingCommand))
        {
            pendingCommand.OnReply(result);
        }
    }

    private bool TryDefer(Action arrival)
    {
        if (IsPaused)
        {
            _deferred.Enqueue(arrival);
        }

        return IsPaused;
    }

    private readonly record struct Target(PgId Pg, OsdId Osd, string Address);

    private sealed record PendingCommand(Command Command, Action<ChangeResult> OnReply);

    private sealed class Pending(
        RequestId id, ObjectId? target, PgId? pg, IReadOnlyList<ObjectOp> steps, Operation? operation, Action<OsdOpReply> answered)
    {
        public RequestId Id => id;

        /// <summary>The target object, or null if the request is for <see cref="Pg"/>.</summary>
        public ObjectId? Object => target;

        public PgId? Pg => pg;

        public long Pool => target?.Pool ?? pg!.Value.Pool;

        public IReadOnlyList<ObjectOp> Steps => steps;

        /// <summary>The recorded operation, or null if no checker verifies it.</summary>
        public Operation? Operation => operation;

        public Action<OsdOpReply> OnReply => answered;

        public bool IsSent { get; set; }

        /// <summary>The epoch of the client's map when it started the operation.</summary>
        public Epoch BegunIn { get; set; }

        /// <summary>The time of the first send, or 0 if it has not been sent.</summary>
        public long SentUs { get; set; }
    }
}
