using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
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
    /// <summary>
    /// Splits a placement group (PG) whose map already has the larger pg_num. Each child takes the log entries and
    /// objects of its hash range. The split is stored in two steps: first each child's metadata, and when all of that
    /// is durable, one transaction of the parent that moves the objects.
    /// </summary>
    /// <returns>
    /// The children. They store nothing further until <see cref="Inputs.SplitDurable"/> reports the end of step 2.
    /// </returns>
    public static ImmutableArray<PgCore> Split(PgCore parent, IReadOnlyList<PgId> children)
    {
        uint pgNum = parent.Pool.PgNum;

        // Counting would be slow, so the totals are divided evenly. They are recounted before the PGs become clean.
        long objectsPerChild = parent.ObjectCount / (children.Count + 1);
        long bytesPerChild = parent.Bytes / (children.Count + 1);
        parent.History = parent.History with { LastEpochSplit = parent.Map.Epoch };

        // From here on, the parent's transactions are held back until onChildStored has run once for each child. The
        // loop performs step 1, and meanwhile fills parentTransaction for step 2.
        Action onChildStored = HoldParentUntilChildrenAreStored(parent, children.Count);
        var cores = ImmutableArray.CreateBuilder<PgCore>();
        var parentTransaction = new StoreTransaction();
        foreach (PgId child in children)
        {
            Func<ObjectId, bool> belongsToChild = id => BelongsTo(id, child, pgNum);
            PgCore core = CreateChild(parent, child, belongsToChild, objectsPerChild, bytesPerChild);
            cores.Add(core);

            // An erasure-coded backend moves its pending writes from parent to child, so it adds to both transactions.
            StoreTransaction childTransaction = BuildChildTransaction(parent, core);
            parent.Backend.SplitOut(core.Backend, belongsToChild, childTransaction, parentTransaction);
            parent.Durability.PersistToChild(childTransaction, child, onChildStored);
            parentTransaction.Add(new SplitCollection(child, pgNum));
        }

        // Step 2 is submitted now, but reaches the store only when the hold ends.
        ShrinkParent(parent, pgNum, objectsPerChild * children.Count, bytesPerChild * children.Count);
        SaveParent(parent, parentTransaction, children);
        return cores.ToImmutable();
    }

    /// <summary>Submits the parent's transaction with its remaining log, and reports the split when durable.</summary>
    private static void SaveParent(PgCore parent, StoreTransaction transaction, IReadOnlyList<PgId> children)
    {
        PgStorage.AddLogRewrite(transaction, parent.Log, parent.Missing);
        parent.SaveAcrossIntervals(transaction, () => parent.Effects.Add(new SplitCompleted([.. children])));
    }

    /// <summary>Leaves the parent with the missing objects and the counts that no child has taken.</summary>
    private static void ShrinkParent(PgCore parent, uint pgNum, long movedObjects, long movedBytes)
    {
        var remainingMissing = new MissingSet(parent.Missing.Items.Where(m => BelongsTo(m.Object, parent.Id, pgNum)));
        long remainingObjects = parent.ObjectCount - movedObjects;
        long remainingBytes = parent.Bytes - movedBytes;
        parent.ApplySplit(remainingMissing, remainingObjects, remainingBytes);
    }

    /// <summary>Holds back the parent's transactions until the metadata of every child is durable.</summary>
    /// <returns>The callback to run once for each child, when its metadata is durable.</returns>
    private static Action HoldParentUntilChildrenAreStored(PgCore parent, int childCount)
    {
        parent.Durability.Hold();
        int unstoredChildren = childCount;
        return () =>
        {
            unstoredChildren--;
            Invariant.Require(unstoredChildren >= 0, $"each child of pg {parent.Id} must be stored only once");
            if (unstoredChildren == 0)
            {
                parent.Durability.Release();
            }
        };
    }

    private static bool BelongsTo(ObjectId id, PgId pg, uint pgNum) =>
        ObjectHash.StableMod(id.Hash, pgNum, ObjectHash.GetPgNumMask(pgNum)) == pg.Seed;

    /// <summary>
    /// Creates, in memory, one of the PGs into which a parent PG is being split. The child takes its own entries out of
    /// the parent's log, and inherits the parent's history and read lease (the time-limited right to serve reads).
    /// </summary>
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
        var stored = new StoredPg(info, parent.Map.Epoch, parent.Pool.PgNum, parent.PastIntervals, log, missing);

        var core = new PgCore(child, parent.Environment, tracker, stored);
        core.Lease.CopyFrom(parent.Lease);

        // The child's transactions are held back until the SplitDurable input reports that the split is stored.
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
