using Cairn.Common.Checksums;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;
using Cairn.Simulation.Buffers;
using Cairn.Simulation.Network;
using Cairn.Simulation.Stores;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>One OSD of a <see cref="TestCluster"/>: a store and the PGs that it hosts.</summary>
internal sealed class TestOsd(TestCluster cluster, OsdId id)
{
    private readonly BufferLender _buffers = new();
    private readonly EffectList _effects = new();
    private readonly Queue<(PgId Pg, ulong Token, ulong Ticket)> _unflushed = new();
    private readonly Dictionary<PgId, long> _wakes = [];

    public OsdId Id { get; } = id;

    public ModelStore Store { get; } = new();

    public SortedDictionary<PgId, PlacementGroup> Pgs { get; } = [];

    public PgStats? LastStats { get; private set; }

    public bool IsAlive { get; private set; } = true;

    public Action? AfterInput { get; set; }

    /// <summary>While true, the disk completes no writes.</summary>
    public bool DiskStalled { get; set; }

    /// <summary>The offset of this OSD's wall clock from those of the others.</summary>
    public long ClockSkewMs { get; set; }

    private PgTime Now => cluster.Now with { UnixMs = cluster.Now.UnixMs + ClockSkewMs };

    /// <summary>Called for each read, with the head or clone that is read.</summary>
    public Action<ObjectId>? OnRead { get; set; }

    /// <summary>An offset at which no object can be read until recovery writes to this OSD.</summary>
    public ulong? BadOffset { get; set; }

    /// <summary>While true, all reads of data fail, although nothing is damaged.</summary>
    public bool FailsReads { get; set; }

    /// <summary>Whether a read for a reply notices <see cref="BadOffset"/> only when its bytes are touched.</summary>
    public bool DefersReads { get; set; }

    public ReadPurpose? LastReadPurpose { get; private set; }

    /// <summary>The latency of each read.</summary>
    public long ReadLatencyMs { get; set; }

    /// <summary>The most operations that one transaction has had.</summary>
    public int LargestTransaction { get; private set; }

    /// <summary>The reservations that were requested and not released.</summary>
    public HashSet<(PgId Pg, ReservationKind Side)> Reserved { get; } = [];

    /// <summary>The newest protocol version that this OSD supports after its next start.</summary>
    public uint ProtocolVersion { get; set; } = PgProtocol.Newest;

    public PlacementGroup this[PgId pg] => Pgs[pg];

    public PgEnvironment Environment =>
        new(Id, Store, cluster.GetMapping, cluster.Options with { ProtocolVersion = ProtocolVersion })
        {
            Allocate = _buffers.Allocate,
        };

    public void Create(PgId pg)
    {
        Pgs[pg] = PlacementGroup.Create(
            pg,
            cluster.Map,
            new PgHistory { EpochCreated = cluster.Map.Epoch },
            PastIntervals.None,
            Environment,
            Now,
            _effects
        );
        ExecuteEffects(pg);
    }

    /// <summary>Creates a PG for which this OSD is the primary and which no peer has reported.</summary>
    public void CreateFromMaps(PgId pg)
    {
        IEnumerable<OsdMap> kept = Enumerable
            .Range((int)cluster.OldestEpoch.Value, (int)(cluster.Map.Epoch.Value - cluster.OldestEpoch.Value + 1))
            .Select(epoch => cluster.GetMap(new Epoch((uint)epoch)));
        (PastIntervals past, PgHistory history) = PastIntervals.Build(pg, [.. kept], cluster.GetMapping);
        Pgs[pg] = PlacementGroup.Create(pg, cluster.Map, history, past, Environment, Now, _effects);
        ExecuteEffects(pg);
        Handle(pg, new ActMap());
    }

    public void Handle(PgId pg, PgInput input)
    {
        if (!IsAlive || !Pgs.TryGetValue(pg, out PlacementGroup? group))
        {
            return;
        }

        if (input is Tick)
        {
            _wakes.Remove(pg);
        }

        if (input is DataRead { Data: { } data } && ChecksummedMemory.GetDeferredData(data, out _) is not null)
        {
            // Lending the bytes would touch them.
            Run(input);
        }
        else
        {
            _buffers.Deliver(input, Run);
        }

        AfterInput?.Invoke();

        void Run(PgInput delivered)
        {
            group.Handle(delivered, Now, _effects);
            group.CheckInvariants();
            ExecuteEffects(pg);
        }
    }

    /// <summary>Returns the time of the PG's next scheduled tick.</summary>
    public long? GetWakeTime(PgId pg) => _wakes.TryGetValue(pg, out long atMs) ? atMs : null;

    public void Receive(OsdId from, PgMessage message)
    {
        if (!IsAlive)
        {
            return;
        }

        if (!Pgs.ContainsKey(message.Pg))
        {
            if (!message.CreatesPg)
            {
                if (PlacementGroup.CreateReplyForAbsentPg(message, cluster.Map) is { } answer)
                {
                    cluster.Send(Id, from, answer);
                }

                return;
            }

            Pgs[message.Pg] = PlacementGroup.CreateForMessage(
                message,
                cluster.GetMap(message.Epoch),
                Environment,
                Now,
                _effects
            );
            ExecuteEffects(message.Pg);
            CatchUp(message.Pg);
        }

        if (Pgs.TryGetValue(message.Pg, out PlacementGroup? child) && child.Map.Epoch < message.Epoch)
        {
            CatchUp(message.Pg); // The PG was just split from its parent.
        }

        if (message is Push)
        {
            BadOffset = null;
        }

        Handle(message.Pg, new MessageReceived(from, message));
    }

    public void CatchUp(PgId pg)
    {
        while (Pgs.TryGetValue(pg, out PlacementGroup? group) && group.Map.Epoch < cluster.Map.Epoch)
        {
            Handle(pg, new MapAdvanced(cluster.GetMap(group.Map.Epoch.Next)));
        }

        Handle(pg, new ActMap());
    }

    private void WakeAt(PgId pg, long atMs)
    {
        if (GetWakeTime(pg) <= atMs)
        {
            return;
        }

        _wakes[pg] = atMs;
        cluster.ScheduleAt(atMs, () =>
        {
            if (GetWakeTime(pg) == atMs)
            {
                Handle(pg, new Tick());
            }
        });
    }

    public void Kill()
    {
        _wakes.Clear();
        IsAlive = false;
        Store.Crash(0);
        _unflushed.Clear();
        Pgs.Clear();
    }

    public void Start()
    {
        IsAlive = true;
        foreach (PgId pg in Store.ListCollections())
        {
            if (PlacementGroup.GetStoredEpoch(Store, pg) is { } epoch)
            {
                Epoch available = epoch < cluster.OldestEpoch ? cluster.OldestEpoch : epoch;
                Pgs[pg] = PlacementGroup.Load(pg, cluster.GetMap(available), Environment, Now, _effects);
                ExecuteEffects(pg);
            }
        }

        foreach (PgId pg in Pgs.Keys.ToArray())
        {
            CatchUp(pg);
        }
    }

    /// <summary>Makes the oldest pending transaction durable, if possible, and returns whether it did.</summary>
    public bool Flush()
    {
        if (DiskStalled || !IsAlive || !_unflushed.TryDequeue(out var next))
        {
            return false;
        }

        Store.Flush(next.Ticket);
        Handle(next.Pg, new Persisted(next.Token));
        return true;
    }

    private void ExecuteEffects(PgId pg)
    {
        PgEffect[] effects = [.. _effects];
        _effects.Clear();
        foreach (PgEffect effect in effects)
        {
            ExecuteEffect(pg, effect);
            _buffers.OnExecuted(effect);
        }
    }

    private void ExecuteEffect(PgId pg, PgEffect effect)
    {
        switch (effect)
        {
            case SendMessage sendMessage:
                cluster.Send(Id, sendMessage.To, sendMessage.Message);
                break;
            case PersistTransaction persistTransaction:
                LargestTransaction = Math.Max(LargestTransaction, persistTransaction.Transaction.Ops.Count);
                ulong ticket = Store.Submit(persistTransaction.Collection ?? pg, persistTransaction.Transaction);
                _unflushed.Enqueue((pg, persistTransaction.Token, ticket));
                break;
            case ReadData read when ReadLatencyMs > 0:
                cluster.ScheduleAt(cluster.Now.MonotonicMs + ReadLatencyMs, () => Handle(pg, Read(pg, read)));
                break;
            case ReadData read:
                cluster.Defer(() => Handle(pg, Read(pg, read)));
                break;
            case ReplyToClient reply:
                var received = (OsdOpReplyFrame)WireCopy.Encode(new OsdOpReplyFrame(reply.Reply)).Decode();
                cluster.Replies.Add(reply with { Reply = received.Reply });
                break;
            case DropClientOp drop:
                cluster.Drops.Add(drop);
                break;
            case ParkClientOp:
                break;
            case RequestUpThru request:
                cluster.RequestUpThru(Id, request.Epoch);
                break;
            case RequestPgTemp request:
                cluster.RequestPgTemp(pg, request.Acting);
                break;
            case RequestReservation request:
                Reserved.Add((pg, request.Kind));
                cluster.Defer(() => Handle(pg, new ReservationGranted(request.Kind)));
                break;
            case WakeAt wake:
                WakeAt(pg, wake.MonotonicMs);
                break;
            case PublishStats stats:
                LastStats = stats.Stats;
                break;
            case PgsSplit split:
                foreach (PlacementGroup child in split.Children)
                {
                    Pgs[child.Id] = child;
                    cluster.Defer(() => CatchUp(child.Id));
                }

                break;
            case SplitCompleted split:
                foreach (PgId child in split.Children)
                {
                    cluster.Defer(() => Handle(child, new SplitDurable()));
                }

                break;
            case PgRemoved:
                Pgs.Remove(pg);
                break;
            case PgEvent line:
                cluster.Transcript.Add($"{Id} {line.Text}");
                break;
            case ReleaseReservation release:
                Reserved.Remove((pg, release.Kind));
                break;
            default:
                throw new InvalidOperationException($"unknown effect {effect}");
        }
    }

    private DataRead Read(PgId pg, ReadData read)
    {
        OnRead?.Invoke(read.Object);
        LastReadPurpose = read.Purpose;
        if (FailsReads && read.Length > 0)
        {
            return new DataRead(read.Token, null, "input/output error");
        }

        bool isBad = BadOffset >= read.Offset && BadOffset < read.Offset + (ulong)read.Length;
        if (isBad && DefersReads && read.Purpose == ReadPurpose.ClientReply)
        {
            uint[] checksums = new uint[read.Length / Crc32CCombiner.BlockBytes];
            ChecksummedMemory unread = new(new byte[read.Length], 0, read.Length, checksums, new BadDeferredData());
            return new DataRead(read.Token, unread.Memory);
        }

        try
        {
            return isBad
                ? new DataRead(read.Token, null, "bad block")
                : new DataRead(read.Token, Store.Read(pg, read.Object, read.Offset, (ulong)read.Length));
        }
        catch (ModelReadException e)
        {
            return new DataRead(read.Token, null, e.Message);
        }
    }

    private sealed class BadDeferredData : IDeferredData
    {
        public bool IsRead => false;

        public IReadOnlyList<FileRange> Ranges => [];

        public void Read() => throw new IOException("bad block");
    }
}
