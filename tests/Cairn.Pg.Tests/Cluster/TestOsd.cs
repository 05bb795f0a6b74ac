using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;
using Cairn.Simulation.Stores;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>One OSD of a <see cref="TestCluster"/>: a store, and the copies of PGs it hosts.</summary>
internal sealed class TestOsd(TestCluster cluster, OsdId id)
{
    private readonly EffectList _effects = new();
    private readonly Queue<(PgId Pg, ulong Token, ulong Ticket)> _unflushed = new();
    private readonly Dictionary<PgId, long> _wakes = [];

    public OsdId Id { get; } = id;

    public ModelStore Store { get; } = new();

    public SortedDictionary<PgId, PlacementGroup> Pgs { get; } = [];

    public PgStats? LastStats { get; private set; }

    public bool IsAlive { get; private set; } = true;

    /// <summary>Its disk completes nothing while true.</summary>
    public bool DiskStalled { get; set; }

    /// <summary>Its wall clock, before that of the others.</summary>
    public long AheadMs { get; set; }

    private PgTime Now => cluster.Now with { UnixMs = cluster.Now.UnixMs + AheadMs };

    /// <summary>Told of each read, by the state of the object that it is of.</summary>
    public Action<ObjectId>? Reading { get; set; }

    /// <summary>How long what it reads takes.</summary>
    public long ReadMs { get; set; }

    /// <summary>Places among this OSD's recoveries that were asked for and not given back.</summary>
    public HashSet<(PgId Pg, ReservationSide Side)> Reserved { get; } = [];

    public PlacementGroup this[PgId pg] => Pgs[pg];

    public PgEnvironment Environment => new(Id, Store, cluster.MapOf, cluster.Options);

    public void Create(PgId pg)
    {
        Pgs[pg] = PlacementGroup.Create(
            pg, cluster.Map, new PgHistory { EpochCreated = cluster.Map.Epoch }, PastIntervals.None, Environment, Now, _effects);
        CarryOut(pg);
    }

    /// <summary>It leads a PG that it has no copy of, and nobody told it of.</summary>
    public void CreateFromMaps(PgId pg)
    {
        IEnumerable<OsdMap> kept = Enumerable
            .Range((int)cluster.OldestKept.Value, (int)(cluster.Map.Epoch.Value - cluster.OldestKept.Value + 1))
            .Select(epoch => cluster.MapAt(new Epoch((uint)epoch)));
        (PastIntervals past, PgHistory history) = PastIntervals.Build(pg, kept, cluster.MapOf);
        Pgs[pg] = PlacementGroup.Create(pg, cluster.Map, history, past, Environment, Now, _effects);
        CarryOut(pg);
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

        group.Handle(input, Now, _effects);
        CarryOut(pg);
    }

    /// <summary>When the PG is ticked next, whatever else comes.</summary>
    public long? WakesAt(PgId pg) => _wakes.TryGetValue(pg, out long atMs) ? atMs : null;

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
                if (PlacementGroup.AnswerForAbsent(message, cluster.Map) is { } answer)
                {
                    cluster.Send(Id, from, answer);
                }

                return;
            }

            Pgs[message.Pg] = PlacementGroup.CreateFor(message, cluster.MapAt(message.Epoch), Environment, Now, _effects);
            CarryOut(message.Pg);
            CatchUp(message.Pg);
        }

        if (Pgs.TryGetValue(message.Pg, out PlacementGroup? child) && child.Map.Epoch < message.Epoch)
        {
            CatchUp(message.Pg); // It split off just now.
        }

        Handle(message.Pg, new MessageReceived(from, message));
    }

    public void CatchUp(PgId pg)
    {
        while (Pgs.TryGetValue(pg, out PlacementGroup? group) && group.Map.Epoch < cluster.Map.Epoch)
        {
            Handle(pg, new MapAdvanced(cluster.MapAt(group.Map.Epoch.Next)));
        }

        Handle(pg, new ActMap());
    }

    private void WakeAt(PgId pg, long atMs)
    {
        if (WakesAt(pg) <= atMs)
        {
            return;
        }

        _wakes[pg] = atMs;
        cluster.At(atMs, () =>
        {
            if (WakesAt(pg) == atMs)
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
            if (PlacementGroup.StoredEpochOf(Store, pg) is { } epoch)
            {
                Pgs[pg] = PlacementGroup.Load(
                    pg, cluster.MapAt(epoch < cluster.OldestKept ? cluster.OldestKept : epoch), Environment, Now, _effects);
                CarryOut(pg);
            }
        }

        foreach (PgId pg in Pgs.Keys.ToArray())
        {
            CatchUp(pg);
        }
    }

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

    private void CarryOut(PgId pg)
    {
        PgEffect[] effects = [.. _effects];
        _effects.Clear();
        foreach (PgEffect effect in effects)
        {
            CarryOut(pg, effect);
        }
    }

    private void CarryOut(PgId pg, PgEffect effect)
    {
        switch (effect)
        {
            case Send send:
                cluster.Send(Id, send.To, send.Message);
                break;
            case Persist persist:
                _unflushed.Enqueue((pg, persist.Token, Store.Submit(persist.Collection ?? pg, persist.Transaction)));
                break;
            case ReadData read when ReadMs > 0:
                cluster.At(cluster.Now.MonotonicMs + ReadMs, () => Handle(pg, Read(pg, read)));
                break;
            case ReadData read:
                cluster.Later(() => Handle(pg, Read(pg, read)));
                break;
            case ReplyToClient reply:
                cluster.Replies.Add(reply);
                break;
            case DropClientOp drop:
                cluster.Drops.Add(drop);
                break;
            case RequestUpThru request:
                cluster.WantUpThru(Id, request.Epoch);
                break;
            case RequestPgTemp request:
                cluster.WantPgTemp(pg, request.Acting);
                break;
            case RequestReservation request:
                Reserved.Add((pg, request.Side));
                cluster.Later(() => Handle(pg, new ReservationGranted(request.Side)));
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
                    cluster.Later(() => CatchUp(child.Id));
                }

                break;
            case SplitCompleted split:
                foreach (PgId child in split.Children)
                {
                    cluster.Later(() => Handle(child, new SplitDurable()));
                }

                break;
            case PgRemoved:
                Pgs.Remove(pg);
                break;
            case PgEvent line:
                cluster.Transcript.Add($"{Id} {line.Text}");
                break;
            case ReleaseReservation release:
                Reserved.Remove((pg, release.Side));
                break;
            default:
                throw new InvalidOperationException($"unknown effect {effect}");
        }
    }

    private DataRead Read(PgId pg, ReadData read)
    {
        Reading?.Invoke(read.Object);
        try
        {
            return new DataRead(read.Token, Store.Read(pg, read.Object, read.Offset, (ulong)read.Length));
        }
        catch (ModelReadException e)
        {
            return new DataRead(read.Token, null, e.Message);
        }
    }
}
