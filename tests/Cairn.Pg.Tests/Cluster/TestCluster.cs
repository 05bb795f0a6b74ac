using System.Buffers;
using System.Collections.Immutable;
using System.Text;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A few OSDs and one PG. The test chooses the up and acting sets instead of CRUSH, the network preserves order and
/// serializes every message, and the monitor grants every request in the next epoch.
/// </summary>
internal sealed class TestCluster
{
    private const long PoolId = 1;
    private const ulong ClientId = 7;

    private readonly Queue<(OsdId From, OsdId To, PgMessage Message)> _network = new();
    private readonly Queue<Action> _deferred = new();
    private readonly SortedDictionary<(long AtMs, int Order), Action> _timers = [];
    private readonly List<OsdMap> _maps = [];

    /// <summary>The PG's up and acting sets in each epoch, at the same index as the epoch's map.</summary>
    private readonly List<(ImmutableArray<int> Up, ImmutableArray<int> Acting)> _sets = [];
    private int _timerCount;
    private readonly Queue<string> _recentMessages = new();
    private long _nowMs = 1_000_000;
    private bool _mapWanted;
    private ImmutableArray<int>? _wantedTemp;
    private readonly SortedDictionary<OsdId, Epoch> _wantedUpThru = [];
    private ulong _sequence;

    public TestCluster(int osds, params int[] up)
        : this(osds, 2, new PgOptions(), up) { }

    /// <param name="dataShards">
    /// If not 0, the pool is erasure-coded with units of 4 bytes, and has a shard on each OSD that is up.
    /// </param>
    public TestCluster(int osds, int minSize, PgOptions options, int[] up, int dataShards = 0)
    {
        Options = options;
        Osds = [.. Enumerable.Range(0, osds).Select(i => new TestOsd(this, new OsdId(i)))];
        var pool = new Pool
        {
            Id = PoolId,
            Name = "p",
            Size = 3,
            MinSize = minSize,
            PgNum = 1,
            PgpNum = 1,
            CrushRule = 0,
            CreatedIn = new Epoch(2),
        };
        if (dataShards != 0)
        {
            pool = pool with
            {
                Type = PoolType.Erasure,
                Size = up.Length,
                DataShards = dataShards,
                StripeUnitBytes = 4,
            };
        }

        // The first epoch has only the OSDs, and the second adds the pool.
        OsdState state = new()
        {
            Uuid = Guid.Empty,
            Up = true,
            UpFrom = new Epoch(1),
            Weight = OsdState.FullWeight,
        };
        _maps.Add(
            new OsdMap
            {
                Fsid = Guid.Empty,
                Crush = new CrushMap(),
                Epoch = new Epoch(1),
                Osds = [.. Enumerable.Repeat(state, osds)],
            }
        );
        _sets.Add(([], []));
        _maps.Add(_maps[0] with { Epoch = new Epoch(2), Pools = _maps[0].Pools.Add(PoolId, pool) });
        _sets.Add(([.. up], [.. up]));
        foreach (int osd in up)
        {
            Osds[osd].Create(GetCopy(Pg, osd));
        }

        foreach (TestOsd osd in Osds)
        {
            osd.Handle(GetCopy(Pg, osd.Id.Value), new ActMap());
        }
    }

    public PgId Pg { get; } = new(PoolId, 0);

    public ImmutableArray<TestOsd> Osds { get; }

    public PgOptions Options { get; }

    public List<ReplyToClient> Replies { get; } = [];

    public List<DropClientOp> Drops { get; } = [];

    public List<string> Transcript { get; } = [];

    /// <summary>The namespace of subsequent operations.</summary>
    public string Namespace { get; set; } = "";

    /// <summary>The snapshot that subsequent operations read from.</summary>
    public ulong Snapshot { get; set; } = ObjectId.Head;

    /// <summary>The pool identity that subsequent operations on objects specify.</summary>
    public ulong PoolIdentity { get; set; }

    /// <summary>The client that submits operations.</summary>
    public ClientPermissions Client { get; set; } = new(ClientCaps.Administrator);

    public Func<OsdId, OsdId, PgMessage, bool> MessageFilter { get; set; } = static (_, _, _) => true;

    public OsdMap Map => _maps[^1];

    /// <summary>The oldest map that is available to an OSD when it starts.</summary>
    public Epoch OldestEpoch { get; set; }

    /// <summary>The offset of all OSDs' wall clocks.</summary>
    public long ClockSkewMs { get; set; }

    public PgTime Now => new(_nowMs, 1_700_000_000_000 + _nowMs + ClockSkewMs);

    public TestOsd Primary => Osds[GetMapping(Map, Pg).ActingPrimary.Value];

    /// <summary>Adds the shard that an OSD has in the acting set, if the pool is erasure-coded.</summary>
    public PgId GetCopy(PgId pg, int osd)
    {
        bool isErasureCoded = Map.Pools.GetValueOrDefault(PoolId)?.Type == PoolType.Erasure;
        int shard = _sets[^1].Acting.IndexOf(osd);
        if (!isErasureCoded || shard < 0)
        {
            return pg;
        }

        return pg with
        {
            Shard = new ShardId(shard),
        };
    }

    public OsdMap GetMap(Epoch epoch) => _maps[(int)epoch.Value - 1];

    public PgMapping GetMapping(OsdMap map, PgId pg)
    {
        var (up, acting) = _sets[(int)map.Epoch.Value - 1];
        ImmutableArray<OsdId> upSet = [.. up.Select(static o => new OsdId(o))];
        ImmutableArray<OsdId> actingSet = [.. acting.Select(static o => new OsdId(o))];
        return new PgMapping(upSet, GetPrimary(upSet), actingSet, GetPrimary(actingSet));
    }

    public void Send(OsdId from, OsdId to, PgMessage message)
    {
        var header = new ArrayBufferWriter<byte>();
        var payload = new List<ReadOnlyMemory<byte>>();
        PgMessageCodec.Encode(message, header, payload);
        byte[] data = [.. payload.SelectMany(static p => p.ToArray())];
        _network.Enqueue((from, to, PgMessageCodec.Decode(header.WrittenSpan, data)));
    }

    public void Defer(Action action) => _deferred.Enqueue(action);

    public void ScheduleAt(long atMs, Action action) => _timers[(Math.Max(atMs, _nowMs), _timerCount++)] = action;

    public void RequestUpThru(OsdId osd, Epoch epoch)
    {
        _wantedUpThru[osd] = epoch;
        _mapWanted = true;
    }

    public void RequestPgTemp(PgId pg, ImmutableArray<OsdId> acting)
    {
        _wantedTemp = [.. acting.Select(static o => o.Value)];
        _mapWanted = true;
    }

    /// <summary>Creates the next epoch and delivers it to all OSDs.</summary>
    public void AdvanceMap(int[]? up = null, Func<OsdMap, OsdMap>? change = null)
    {
        _mapWanted = false;
        var (lastUp, lastActing) = _sets[^1];
        ImmutableArray<int> newUp = up is null ? lastUp : [.. up];
        ImmutableArray<int> acting = up is null ? lastActing : newUp;
        if (_wantedTemp is { } temp)
        {
            acting = temp.IsEmpty ? newUp : temp;
        }

        OsdMap next = Map with { Epoch = Map.Epoch.Next };
        foreach (var (osd, epoch) in _wantedUpThru)
        {
            OsdState state = next.GetOsd(osd)!;
            if (epoch > state.UpThru)
            {
                next = WithOsd(next, osd.Value, state with { UpThru = epoch });
            }
        }

        _wantedTemp = null;
        _wantedUpThru.Clear();
        next = change?.Invoke(next) ?? next;
        _maps.Add(next);
        _sets.Add((newUp, acting));
        foreach (TestOsd osd in Osds.Where(static o => o.IsAlive))
        {
            foreach (PgId pg in osd.Pgs.Keys.ToArray())
            {
                osd.CatchUp(pg);
            }
        }
    }

    /// <summary>Kills the OSD and marks it down.</summary>
    public void Down(int osd, params int[] up) => Down([osd], up);

    /// <summary>Kills the OSDs simultaneously and marks them down.</summary>
    public void Down(int[] osds, int[] up)
    {
        foreach (int osd in osds)
        {
            Osds[osd].Kill();
        }

        AdvanceMap(up, map =>
        {
            foreach (int osd in osds)
            {
                map = WithOsd(map, osd, map.Osds[osd]! with { Up = false, DownAt = map.Epoch });
            }

            return map;
        });
    }

    public void Up(int osd, params int[] up)
    {
        AdvanceMap(up, map => WithOsd(map, osd, map.Osds[osd]! with { Up = true, UpFrom = map.Epoch }));
        Osds[osd].Start();
    }

    /// <summary>Records the loss that the primary reports, as <c>cairn loss accept</c> does.</summary>
    public void AcceptLoss(LossKind expected)
    {
        Assert.Equal(expected, Primary.LastStats!.PendingLoss);
        RecordLoss(Pg, expected);
        Run();

        // An OSD creates a PG of which it is the primary but has no copy.
        PgId copy = GetCopy(Pg, Primary.Id.Value);
        if (!Primary.Pgs.ContainsKey(copy))
        {
            Primary.CreateFromMaps(copy);
        }
    }

    public void RecordLoss(PgId pg, LossKind kind) =>
        AdvanceMap(change: map =>
        {
            var loss = new LossRecord(pg, map.Pools[PoolId].PgNum, kind) { Epoch = map.Epoch };
            return map with { Losses = map.Losses.With(loss) };
        });

    /// <summary>Runs until nothing more can happen without advancing the clock.</summary>
    public void Run(int steps = 200_000)
    {
        for (int i = 0; i < steps; i++)
        {
            if (!TryStep())
            {
                return;
            }
        }

        throw new InvalidOperationException(
            "the cluster did not become idle: " + string.Join(Environment.NewLine, _recentMessages)
        );
    }

    /// <returns>False if there was nothing to do.</returns>
    private bool TryStep()
    {
        if (_network.TryDequeue(out var message))
        {
            Deliver(message.From, message.To, message.Message);
            return true;
        }

        if (_deferred.TryDequeue(out Action? action))
        {
            action();
            return true;
        }

        foreach (TestOsd osd in Osds)
        {
            if (osd.Flush())
            {
                return true;
            }
        }

        if (_mapWanted)
        {
            AdvanceMap();
            return true;
        }

        if (_timers.Count > 0 && _timers.First().Key.AtMs <= _nowMs)
        {
            Action timer = _timers.First().Value;
            _timers.Remove(_timers.First().Key);
            timer();
            return true;
        }

        return false;
    }

    private void Deliver(OsdId from, OsdId to, PgMessage message)
    {
        _recentMessages.Enqueue($"{from} to {to}: {message}");
        if (_recentMessages.Count > 20)
        {
            _recentMessages.Dequeue();
        }

        if (MessageFilter(from, to, message))
        {
            Osds[to.Value].Receive(from, message);
        }
    }

    public void RunFor(long ms, long stepMs = 250)
    {
        Run();
        for (long end = _nowMs + ms; _nowMs < end; )
        {
            _nowMs += stepMs;
            foreach (TestOsd osd in Osds)
            {
                foreach (PgId pg in osd.Pgs.Keys.ToArray())
                {
                    osd.Handle(pg, new Tick());
                }
            }

            Run();
        }
    }

    public ulong CreateSnapshot()
    {
        var id = new NamespaceId(Pg.Pool, "");
        ulong snapshot = Map.NewestSnapshot + 1;
        SnapshotSet snapshots = Map.GetSnapshots(id.Pool, "").With(new Snapshot(snapshot, 0));
        AdvanceMap(null, map =>
            map with
            {
                Snapshots = map.Snapshots.SetItem(id, snapshots),
                NewestSnapshot = snapshot,
                LastSnapshotEpoch = map.Epoch,
            }
        );
        Run();
        return Map.NewestSnapshot;
    }

    public void RemoveSnapshots(params ulong[] snapshots)
    {
        var id = new NamespaceId(Pg.Pool, "");
        AdvanceMap(null, m =>
            m with
            {
                Snapshots = m.Snapshots.SetItem(id, m.GetSnapshots(id.Pool, "").Without(snapshots.ToHashSet())),
                SnapshotTrims = m.SnapshotTrims.SetItem(id.Pool, m.Epoch),
            }
        );
        Run();
    }

    public ObjectId GetObjectId(string name) => new(PoolId, Namespace, name);

    /// <summary>
    /// Submits an operation to the primary. Its reply, if any, is added to <see cref="Replies"/> under the returned
    /// sequence number.
    /// </summary>
    public ulong Submit(string name, params ObjectOp[] steps) => Resend(++_sequence, name, steps);

    public ulong Resend(ulong sequence, string name, params ObjectOp[] steps) => Send(CreateOp(sequence, name, steps));

    /// <summary>Sends a request that is marked as a resend.</summary>
    public ulong ResendMarked(ulong sequence, string name, params ObjectOp[] steps) =>
        Send(CreateOp(sequence, name, steps) with { IsResend = true });

    /// <summary>Creates a request with a new sequence number, without sending it.</summary>
    public OsdOp CreateOp(string name, params ObjectOp[] steps) => CreateOp(++_sequence, name, steps);

    /// <summary>Delivers a copy of a request to its current primary, as a client with the current map would.</summary>
    public ulong Send(OsdOp op)
    {
        uint pgNum = Map.Pools[PoolId].PgNum;
        PgId pg = new(PoolId, ObjectHash.StableMod(op.Object!.Hash, pgNum, ObjectHash.GetPgNumMask(pgNum)));
        OsdOp copy = op with { Pg = pg, MapEpoch = Map.Epoch };
        Primary.Handle(GetCopy(pg, Primary.Id.Value), new ClientOp(copy, (long)op.Id.Sequence, Client));
        return op.Id.Sequence;
    }

    private OsdOp CreateOp(ulong sequence, string name, ObjectOp[] steps)
    {
        ObjectId id = GetObjectId(name).AtSnapshot(Snapshot);
        return new OsdOp(new RequestId(ClientId, sequence), Pg, id, Map.Epoch, steps)
        {
            Position = new Eversion(Map.Epoch, 0),
            PoolIdentity = PoolIdentity,
        };
    }

    /// <summary>Submits an operation on the PG rather than on an object.</summary>
    public ulong SubmitPgOp(ObjectOp step)
    {
        var op = new OsdOp(new RequestId(ClientId, ++_sequence), Pg, null, Map.Epoch, [step]);
        Primary.Handle(Pg, new ClientOp(op, (long)_sequence, Client));
        return _sequence;
    }

    public OsdOpReply Execute(string name, params ObjectOp[] steps)
    {
        ulong sequence = Submit(name, steps);
        Run();
        return FindReply(sequence)
            ?? throw new InvalidOperationException($"no reply; the PG is {Primary.LastStats?.State}");
    }

    public OsdOpReply? FindReply(ulong sequence) => Replies.FindLast(r => r.ConnectionToken == (long)sequence)?.Reply;

    public OsdOpReply Write(string name, string text) => Execute(name, new WriteFullOp(Encoding.UTF8.GetBytes(text)));

    public string Read(string name)
    {
        OsdOpReply reply = Execute(name, new ReadOp(0, 0));
        return reply.Status == OpStatus.Ok
            ? Encoding.UTF8.GetString(reply.Results[0].Data.Span)
            : reply.Status.ToString();
    }

    /// <summary>Returns the objects of a replica as "name=text ...".</summary>
    public string GetContent(int osd, PgId? pg = null)
    {
        var store = Osds[osd].Store;
        PgId collection = pg ?? Pg;
        var objects = store.ListObjects(collection, null, 1000).OrderBy(static o => o.Id.Name, StringComparer.Ordinal);
        List<string> entries = [];
        foreach ((ObjectId id, ObjectStat stat) in objects)
        {
            ReadOnlyMemory<byte> data = store.Read(collection, id, 0, stat.Size)!.Value;
            entries.Add($"{id.Name}={Encoding.UTF8.GetString(data.Span)}");
        }

        return string.Join(' ', entries);
    }

    private static OsdMap WithOsd(OsdMap map, int osd, OsdState state) =>
        map with
        {
            Osds = map.Osds.SetItem(osd, state),
        };

    private static OsdId GetPrimary(ImmutableArray<OsdId> set) =>
        set.FirstOrDefault(static o => o.IsValid, OsdId.NoPrimary);
}
