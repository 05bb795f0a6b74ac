using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Knows what each shard of the damaged objects held, and which of their stripes have ever had too few good blocks.
/// After the final repair, every other stripe must be decodable, and only a shard with a bad block in a lost stripe may
/// still be damaged. No readable byte may have changed, and a PG with a lost stripe must report that.
/// </summary>
/// <remarks>Nobody writes to these objects, so only bad blocks and lost disks reduce their redundancy.</remarks>
public sealed class StripeChecker : IChecker
{
    public const int BlockBytes = 512;

    /// <summary>The data of each shard of a head or clone before it was first damaged.</summary>
    private readonly SortedDictionary<ObjectId, byte[][]> _originals = [];

    /// <summary>The largest number of bad blocks that each stripe has had at one time.</summary>
    private readonly Dictionary<(ObjectId State, int Block), int> _mostBadBlocks = [];

    public static ByteRange GetBlock(int block) => new((ulong)block * BlockBytes, (ulong)(block + 1) * BlockBytes);

    /// <summary>Lists where the acting set stores the shards of an object, in the order of the shards.</summary>
    public static List<(ModelStore Store, PgId Pg)> FindShards(SimCluster simCluster, ObjectId id)
    {
        OsdMap map = simCluster.Monitor.Map;
        uint pgNum = map.Pools[id.Pool].PgNum;
        PgId pg = new(id.Pool, ObjectHash.StableMod(id.Hash, pgNum, ObjectHash.GetPgNumMask(pgNum)));
        List<(ModelStore Store, PgId Pg)> shards = [];
        foreach ((OsdId osd, PgId shard) in simCluster.PlacementCache.GetActing(map, pg))
        {
            shards.Add((simCluster.Osds[osd.Value].Disk.Store, shard));
        }

        return shards;
    }

    /// <summary>Returns what each shard stores of a head or clone, or null if any shard lacks it.</summary>
    public static ModelObject[]? ReadShards(SimCluster simCluster, ObjectId state)
    {
        ModelObject[] pieces =
        [
            .. FindShards(simCluster, state)
                .Select(shard => shard.Store.Content.GetValueOrDefault(shard.Pg)?.Objects.GetValueOrDefault(state))
                .OfType<ModelObject>(),
        ];
        return pieces.Length == simCluster.Options.PoolSize ? pieces : null;
    }

    /// <summary>Records the shards of a head or clone that has just been damaged.</summary>
    public void OnDamaged(ObjectId state, ModelObject[] shards)
    {
        _originals.TryAdd(state, [.. shards.Select(static shard => shard.Data)]);
        for (int block = 0; block * BlockBytes < shards[0].Data.Length; block++)
        {
            int badBlocks = shards.Count(shard => shard.IsBad(GetBlock(block)));
            _mostBadBlocks[(state, block)] = Math.Max(badBlocks, _mostBadBlocks.GetValueOrDefault((state, block)));
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        _originals.Keys.SelectMany(state => CheckState(simCluster, state).Take(1));

    private IEnumerable<Violation> CheckState(SimCluster simCluster, ObjectId state)
    {
        ModelObject[]? shards = ReadShards(simCluster, state);
        if (shards is null)
        {
            yield return new Violation("a damaged object is kept", $"a shard of {state} does not exist");
            yield break;
        }

        for (int shard = 0; shard < shards.Length; shard++)
        {
            if (!HasOriginalData(shards[shard], _originals[state][shard]))
            {
                yield return new Violation("no data is invented", $"shard {shard} of {state} has changed");
            }

            if (shards[shard].BadRanges.Count > 0 && !HasBlockOfLostStripe(simCluster, state.HeadId, shard))
            {
                string detail = $"shard {shard} of {state} is still damaged";
                yield return new Violation("a shard whose stripes have k good blocks is repaired", detail);
            }
        }

        foreach (int block in ListLostStripes(simCluster, shards).Where(block => !MayBeLost(simCluster, state, block)))
        {
            yield return new Violation("a stripe with k good blocks is kept", $"stripe {block} of {state} is lost");
        }

        bool hasLostStripe = shards.Any(static shard => shard.BadRanges.Count > 0);
        simCluster.Coverage.Count("path", hasLostStripe ? "a stripe is lost" : "all stripes are repaired");
        PgStats stats = simCluster.Stats[FindShards(simCluster, state)[0].Pg.WithoutShard];
        if (hasLostStripe && stats.UnrepairableScrubErrors == 0)
        {
            yield return new Violation("a lost stripe is reported", $"{state} is damaged, and its PG is {stats.State}");
        }
    }

    /// <summary>Whether a shard cannot be repaired, because a block of its head or of a clone is lost.</summary>
    private bool HasBlockOfLostStripe(SimCluster simCluster, ObjectId head, int shard)
    {
        foreach (ObjectId state in _originals.Keys.Where(id => id.HeadId.Equals(head)))
        {
            ModelObject[]? shards = ReadShards(simCluster, state);
            if (shards is not null && ListLostStripes(simCluster, shards).Intersect(ListBadBlocks(shards[shard])).Any())
            {
                return true;
            }
        }

        return false;
    }

    private static IEnumerable<int> ListLostStripes(SimCluster simCluster, ModelObject[] shards)
    {
        int parityShards = simCluster.Options.PoolSize - simCluster.Options.DataShards;
        var badBlocksByStripe = shards.SelectMany(ListBadBlocks).CountBy(static block => block);
        return badBlocksByStripe.Where(stripe => stripe.Value > parityShards).Select(static stripe => stripe.Key);
    }

    private bool MayBeLost(SimCluster simCluster, ObjectId state, int block)
    {
        // A disk is lost only after the previous one has been replaced.
        int lostShards = simCluster.Osds.Any(static osd => osd.DisksLost > 0) ? 1 : 0;
        int goodBlocks = simCluster.Options.PoolSize - _mostBadBlocks[(state, block)] - lostShards;
        return goodBlocks < simCluster.Options.DataShards;
    }

    private static IEnumerable<int> ListBadBlocks(ModelObject shard)
    {
        int blockCount = (shard.Data.Length + BlockBytes - 1) / BlockBytes;
        return Enumerable.Range(0, blockCount).Where(block => shard.IsBad(GetBlock(block)));
    }

    private static bool HasOriginalData(ModelObject shard, byte[] original)
    {
        if (shard.Data.Length != original.Length)
        {
            return false;
        }

        foreach (ByteRange readable in new ByteRange(0, (ulong)original.Length).Except(shard.BadRanges))
        {
            Range range = (int)readable.From..(int)readable.To;
            if (!shard.Data.AsSpan(range).SequenceEqual(original.AsSpan(range)))
            {
                return false;
            }
        }

        return true;
    }
}
