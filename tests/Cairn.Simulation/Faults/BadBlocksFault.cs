using Cairn.Client;
using Cairn.Erasure;
using Cairn.Maps.Commands;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Inputs;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Makes blocks of any number of shards unreadable, in a head, in its clone or in both, and has the objects read and
/// scrubbed. It writes its own objects once, so it can be combined with all faults that make OSDs fail or move.
/// Some disks also fail all reads of an object for a while, which must never cause a loss.
/// </summary>
/// <param name="mayLoseStripes">Whether a stripe can get more bad blocks than the pool has parity shards.</param>
public sealed class BadBlocksFault(long meanGapUs, bool mayLoseStripes) : RepeatedFault(meanGapUs), IFault, IChecker
{
    public const string Namespace = "damaged";

    /// <summary>Temporary read errors always end within this grace period.</summary>
    public const long ReadErrorGraceMs = 6000;

    private const long MaxReadErrorsUs = 2_000_000;
    private const long GiveUpIntervalUs = 3_100_000;
    private const int ObjectCount = 3;
    private const int MaxBlocksPerShard = 6;

    private readonly StripeChecker _stripes = new();
    private readonly List<Violation> _violations = [];

    /// <summary>The content of each head and snapshot, once all writes to its object have been acknowledged.</summary>
    private readonly SortedDictionary<ObjectId, byte[]> _contents = [];

    private ClientProcess? _client;

    /// <summary>Temporary read errors pause for a grace period, so that they do not appear permanent.</summary>
    private bool _areReadErrorsPaused;

    public override void Heal(SimCluster simCluster)
    {
        EndReadErrors(simCluster);
        GiveUpLostStripes(simCluster);
    }

    public void Repair(SimCluster simCluster) => BitRotFault.RepairAllPgs(simCluster);

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations.Concat(_stripes.Check(simCluster));

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (_client is null)
        {
            _client = simCluster.AddClient();
            _client.Start(() => CreateObjectsAsync(_client, simCluster.Options.DataShards, random.Fork()));
            return;
        }

        if (_contents.Count == 0)
        {
            return;
        }

        ObjectId state = random.Pick([.. _contents.Keys]);
        Damage(simCluster, random, state);
        if (!_areReadErrorsPaused && random.NextBool(0.5))
        {
            StartReadErrors(simCluster, random, state.HeadId);
        }

        if (random.NextBool(0.3))
        {
            SimOsd osd = random.Pick(simCluster.Osds);
            osd.Run(() => BitRotFault.RequestRandomScrub(osd, random));
        }

        if (random.NextBool(0.3))
        {
            _client.Start(() => ReadAsync(_client, state));
        }
    }

    /// <summary>
    /// Keeps giving up the blocks that hold up the move of a shard, as an administrator would once all OSDs are up.
    /// An object that is unfound as a whole is never deleted.
    /// </summary>
    private static void GiveUpLostStripes(SimCluster simCluster)
    {
        simCluster.Events.Schedule(GiveUpIntervalUs, () => GiveUpLostStripes(simCluster));
        if (!simCluster.Osds.All(osd => osd.IsRunning && simCluster.Monitor.Map.IsUp(osd.Id)))
        {
            return;
        }

        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (PgHost host in osd.Process!.Pgs.Where(static host => LacksOnlyDamagedBlocks(host.Group)))
            {
                simCluster.Coverage.Count("fault", "a lost stripe is given up");
                osd.Process.Post(host.Group.Id, new MarkUnfoundLost(Delete: true));
            }
        }
    }

    private static bool LacksOnlyDamagedBlocks(PlacementGroup pg)
    {
        bool hasOnlyOwnUnfound = pg.Unfound.Any() && pg.Unfound.All(static id => id.Namespace == Namespace);
        return hasOnlyOwnUnfound && pg.Core.MissingLocator.Unfound.All(pg.Core.Backend.LacksOnlyBlocks);
    }

    private void StartReadErrors(SimCluster simCluster, SeededRandom random, ObjectId id)
    {
        foreach (SimOsd osd in random.PickSome(simCluster.Osds, 0.7))
        {
            osd.Disk.UnreadableObject = id;
        }

        simCluster.Coverage.Count("fault", "temporary read errors");
        simCluster.Trace($"some disks temporarily cannot read {id}");
        if (random.NextBool(0.5))
        {
            BitRotFault.RepairAllPgs(simCluster);
        }

        _areReadErrorsPaused = true;
        long durationUs = random.NextInRange(0, MaxReadErrorsUs);
        simCluster.Events.Schedule(durationUs, () => EndReadErrors(simCluster));
        simCluster.Events.Schedule(durationUs + (ReadErrorGraceMs * 1000), () => _areReadErrorsPaused = false);
    }

    private static void EndReadErrors(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Disk.UnreadableObject = null;
        }
    }

    private async Task CreateObjectsAsync(ClientProcess client, int dataShards, SeededRandom random)
    {
        int maxBytes = dataShards * MaxBlocksPerShard * StripeChecker.BlockBytes;
        for (int i = 0; i < ObjectCount; i++)
        {
            ObjectId id = new(Simulation.PoolId, Namespace, $"o{i}");
            try
            {
                await CreateObjectAsync(client, id, CreateData(random, maxBytes), random);
            }
            catch (CairnException)
            {
                // Another fault has prevented the snapshot, so this object is not used.
            }
        }
    }

    /// <summary>Writes an object, creates a snapshot, and overwrites a part of the object.</summary>
    private async Task CreateObjectAsync(ClientProcess client, ObjectId id, byte[] original, SeededRandom random)
    {
        OsdOpReply created = await client.ApplyAsync(id, new WriteFullOp(original));
        PoolContext context = await client.OpenAsync(id.Pool, Namespace);
        var command = new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { context.WireName } } };
        var result = await client.Client.ExecuteCommandAsync(command);

        byte[] change = CreateData(random, original.Length / 2);
        int offset = random.NextBelow(original.Length - change.Length);
        OsdOpReply changed = await client.ApplyAsync(id, new WriteOp((ulong)offset, change));
        if (created.Status == OpStatus.Ok && changed.Status == OpStatus.Ok)
        {
            _contents[id.AtSnapshot(result.Snapshot)] = original;
            _contents[id] = [.. original[..offset], .. change, .. original[(offset + change.Length)..]];
        }
    }

    private static byte[] CreateData(SeededRandom random, int maxBytes)
    {
        int length = (int)random.NextInRange(maxBytes / 8, maxBytes);
        return [.. Enumerable.Range(0, length).Select(_ => (byte)random.NextInRange(1, byte.MaxValue))];
    }

    /// <summary>A read may fail while OSDs are down or a stripe is lost, but it never returns other data.</summary>
    private async Task ReadAsync(ClientProcess client, ObjectId state)
    {
        OsdOpReply reply = await client.ApplyAsync(state, new ReadOp(0, 0));
        if (reply.Status == OpStatus.Ok && !reply.Results[0].Data.Span.SequenceEqual(_contents[state]))
        {
            _violations.Add(new Violation("no data is invented", $"a read of {state} has returned wrong data"));
        }
    }

    /// <summary>Damages a head or clone, and possibly the blocks that it shares with the other one.</summary>
    private void Damage(SimCluster simCluster, SeededRandom random, ObjectId state)
    {
        ObjectId other = _contents.Keys.First(id => id.HeadId.Equals(state.HeadId) && !id.Equals(state));
        if (!IsSettled(simCluster, state) || !IsSettled(simCluster, other))
        {
            return;
        }

        // The bad blocks are concentrated in a few stripes, so that a stripe often has several.
        var layout = new ShardLayout(simCluster.Options.DataShards, simCluster.Options.StripeUnitBytes);
        int blockCount = 1 + ((int)layout.GetShardBytes(0, (ulong)_contents[state].Length) / StripeChecker.BlockBytes);
        ObjectId[] affected = random.NextBool(0.5) ? [state, other] : [state];
        int[] blocks = [random.NextBelow(blockCount), random.NextBelow(blockCount), random.NextBelow(blockCount)];
        foreach (int shard in random.PickSome(Enumerable.Range(0, simCluster.Options.PoolSize), 0.7))
        {
            ByteRange wholeShard = new(0, layout.GetShardBytes(shard, (ulong)_contents[state].Length));
            ByteRange block = StripeChecker.GetBlock(random.Pick(blocks)).Intersect(wholeShard);
            foreach (ObjectId id in affected)
            {
                DamageBlock(simCluster, id, shard, block);
            }
        }

        _stripes.OnDamaged(state, StripeChecker.ReadShards(simCluster, state)!);
        _stripes.OnDamaged(other, StripeChecker.ReadShards(simCluster, other)!);
    }

    private void DamageBlock(SimCluster simCluster, ObjectId state, int shard, ByteRange block)
    {
        ModelObject[] shards = StripeChecker.ReadShards(simCluster, state)!;
        int goodBlocks = shards.Count(piece => !piece.IsBad(block));
        bool losesStripe = goodBlocks <= simCluster.Options.DataShards;
        if (block.IsEmpty || (losesStripe && !mayLoseStripes))
        {
            return;
        }

        (ModelStore store, Maps.PgId pg) = StripeChecker.FindShards(simCluster, state)[shard];
        store.AddBadRange(pg, state, block);
        simCluster.Coverage.Count("fault", "bad block");
        simCluster.Trace($"pg {pg}: made {block} of {state} unreadable");
    }

    /// <summary>Whether the acting set has every shard of the same version, and is not replacing any.</summary>
    private static bool IsSettled(SimCluster simCluster, ObjectId state)
    {
        if (!simCluster.IsClean || !simCluster.Monitor.Map.Pools.ContainsKey(state.Pool))
        {
            return false;
        }

        ModelObject[]? shards = StripeChecker.ReadShards(simCluster, state);
        if (shards is null || HasDamagedStray(simCluster, state, shards))
        {
            return false;
        }

        return shards.DistinctBy(static shard => shard.Version).Count() == 1;
    }

    /// <summary>
    /// Whether an OSD outside the acting set still has a damaged copy. Backfill keeps that copy if its shard returns, so its
    /// bad blocks would add to those that the checker has counted.
    /// </summary>
    private static bool HasDamagedStray(SimCluster simCluster, ObjectId state, ModelObject[] actingShards)
    {
        IEnumerable<ModelObject> copies = simCluster
            .Osds.SelectMany(static osd => osd.Disk.Store.Content.Values)
            .Select(collection => collection.Objects.GetValueOrDefault(state))
            .OfType<ModelObject>();
        return copies.Any(copy =>
            copy.BadRanges.Count > 0 && !actingShards.Contains(copy, ReferenceEqualityComparer.Instance)
        );
    }
}
