using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Split;

/// <summary>
/// Splits a PG into two or more when its pool's pg_num increases. Children start with the parent's history and their share of its log,
/// missing set and objects.
/// </summary>
/// <remarks>
/// One transaction cannot change two collections, so a split has two steps. First each child's metadata is stored in its own collection.
/// Then one transaction moves the parent's objects and advances its stored epoch past the split. Neither parent nor children submit
/// anything else until that is durable. After a crash in between, the parent's epoch is still before the split. The stored children are
/// then ignored, and the split is repeated.
/// </remarks>
internal static class PgSplitter
{
    private const int ListBatch = 1024;

    public static ImmutableArray<PgCore> Split(PgCore parent, IReadOnlyList<PgId> children)
    {
        uint pgNum = parent.Pool.PgNum;
        uint mask = ObjectHash.GetPgNumMask(pgNum);
        var (counts, bytes) = CountObjects(parent, pgNum, mask);
        parent.History = parent.History with { LastEpochSplit = parent.Map.Epoch };

        var cores = ImmutableArray.CreateBuilder<PgCore>();
        var move = new StoreTransaction();
        int unstored = children.Count;
        parent.Durability.Hold();
        foreach (PgId child in children)
        {
            bool BelongsToChild(ObjectId id) => ObjectHash.StableMod(id.Hash, pgNum, mask) == child.Seed;
            PgCore core = CreateChild(
                parent, child, BelongsToChild, counts.GetValueOrDefault(child.Seed), bytes.GetValueOrDefault(child.Seed));
            cores.Add(core);
            parent.Durability.PersistToChild(BuildChildTransaction(parent, core), child, () =>
            {
                if (--unstored == 0)
                {
                    parent.Durability.Release();
                }
            });
            move.Add(new SplitCollection(child, pgNum));
        }

        parent.ApplySplit(
            new MissingSet(parent.Missing.Items.Where(m => ObjectHash.StableMod(m.Object.Hash, pgNum, mask) == parent.Id.Seed)),
            counts.GetValueOrDefault(parent.Id.Seed),
            bytes.GetValueOrDefault(parent.Id.Seed));
        PgStorage.AddLogRewrite(move, parent.Log, parent.Missing);
        parent.SaveAcrossIntervals(move, () => parent.Effects.Add(new Effects.SplitCompleted([.. children])));
        return cores.ToImmutable();
    }

    private static PgCore CreateChild(PgCore parent, PgId child, Func<ObjectId, bool> belongsToChild, long objectCount, long bytes)
    {
        var tracker = new IntervalTracker(child, parent.Map, parent.Environment.Mapper);
        PgLog log = parent.Log.SplitOut(belongsToChild);
        var missing = new MissingSet(parent.Missing.Items.Where(m => belongsToChild(m.Object)));
        PgInfo info = parent.BuildInfo() with
        {
            Pg = child, History = tracker.UpdateHistory(parent.History), ObjectCount = objectCount, Bytes = bytes,
        };
        var core = new PgCore(
            child, parent.Environment, tracker,
            new StoredPg(info, parent.Map.Epoch, parent.Pool.PgNum, parent.PastIntervals, log, missing));
        core.Lease.CopyFrom(parent.Lease);
        core.Durability.Hold();
        return core;
    }

    private static StoreTransaction BuildChildTransaction(PgCore parent, PgCore child)
    {
        var transaction = new StoreTransaction().Add(new CreateCollection());
        PgStorage.AddLogRewrite(transaction, child.Log, child.Missing);
        PgStorage.AddInfo(transaction, child.BuildInfo(), parent.Map.Epoch, parent.Pool.PgNum, child.PastIntervals);
        PgStorage.AddSplitOrigin(transaction, parent.Id.Seed, parent.Map.Epoch);
        return transaction;
    }

    private static (Dictionary<uint, long> Counts, Dictionary<uint, long> Bytes) CountObjects(PgCore parent, uint pgNum, uint mask)
    {
        var counts = new Dictionary<uint, long>();
        var bytes = new Dictionary<uint, long>();
        ObjectId? after = null;
        while (true)
        {
            var batch = parent.Catalog.ListObjects(parent.Id, after, ListBatch);
            foreach (var (id, stat) in batch)
            {
                uint seed = ObjectHash.StableMod(id.Hash, pgNum, mask);
                bool isMissing = parent.Missing.Contains(id);
                counts[seed] = counts.GetValueOrDefault(seed) + (isMissing || stat.IsWhiteout ? 0 : 1);
                bytes[seed] = bytes.GetValueOrDefault(seed) + (isMissing ? 0 : (long)stat.Size);
            }

            if (batch.Count < ListBatch)
            {
                break;
            }

            after = batch[^1].Id;
        }

        foreach (MissingItem item in parent.Missing.Items)
        {
            uint seed = ObjectHash.StableMod(item.Object.Hash, pgNum, mask);
            counts[seed] = counts.GetValueOrDefault(seed) + 1;
        }

        return (counts, bytes);
    }
}
