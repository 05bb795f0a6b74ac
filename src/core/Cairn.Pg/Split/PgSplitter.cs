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
/// Splits a PG into two or more when its pool's pg_num increases. Children start with the parent's history and their
/// share of its log, missing set and objects.
/// </summary>
/// <remarks>
/// One transaction cannot change two collections, so a split has two steps. First each child's metadata is stored in
/// its own collection. Then one transaction moves the parent's objects and advances its stored epoch past the split.
/// Neither parent nor children submit anything else until that is durable. After a crash in between, the parent's epoch
/// is still before the split. The stored children are then ignored, and the split is repeated.
/// </remarks>
internal static class PgSplitter
{
    public static ImmutableArray<PgCore> Split(PgCore parent, IReadOnlyList<PgId> children)
    {
        uint pgNum = parent.Pool.PgNum;
        uint mask = ObjectHash.GetPgNumMask(pgNum);

        // Counting would take time in proportion to the PG. These estimates add up, and are replaced before the PGs
        // become clean.
        (long count, long bytes) = (parent.ObjectCount / (children.Count + 1), parent.Bytes / (children.Count + 1));
        parent.History = parent.History with { LastEpochSplit = parent.Map.Epoch };

        var cores = ImmutableArray.CreateBuilder<PgCore>();
        var move = new StoreTransaction();
        int unstored = children.Count;
        parent.Durability.Hold();
        foreach (PgId child in children)
        {
            bool BelongsToChild(ObjectId id) => ObjectHash.StableMod(id.Hash, pgNum, mask) == child.Seed;
            PgCore core = CreateChild(parent, child, BelongsToChild, count, bytes);
            cores.Add(core);
            StoreTransaction childTransaction = BuildChildTransaction(parent, core);
            parent.Backend.SplitOut(core.Backend, BelongsToChild, childTransaction, move);
            parent.Durability.PersistToChild(childTransaction, child, () =>
            {
                if (--unstored == 0)
                {
                    parent.Durability.Release();
                }
            });
            move.Add(new SplitCollection(child, pgNum));
        }

        parent.ApplySplit(
            new MissingSet(
                parent.Missing.Items.Where(m => ObjectHash.StableMod(m.Object.Hash, pgNum, mask) == parent.Id.Seed)
            ),
            parent.ObjectCount - (count * children.Count),
            parent.Bytes - (bytes * children.Count)
        );
        PgStorage.AddLogRewrite(move, parent.Log, parent.Missing);
        parent.SaveAcrossIntervals(move, () => parent.Effects.Add(new Effects.SplitCompleted([.. children])));
        return cores.ToImmutable();
    }

    private static PgCore CreateChild(
        PgCore parent,
        PgId child,
        Func<ObjectId, bool> belongsToChild,
        long objectCount,
        long bytes
    )
    {
        var tracker = new IntervalTracker(child, parent.Map, parent.Environment.Mapper);
        PgLog log = parent.Log.SplitOut(belongsToChild);
        var missing = new MissingSet(parent.Missing.Items.Where(m => belongsToChild(m.Object)));
        PgInfo info = parent.BuildInfo() with
        {
            Pg = child,
            History = tracker.UpdateHistory(parent.History),
            ObjectCount = objectCount,
            Bytes = bytes,
        };
        var core = new PgCore(
            child,
            parent.Environment,
            tracker,
            new StoredPg(info, parent.Map.Epoch, parent.Pool.PgNum, parent.PastIntervals, log, missing)
        );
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
}
