using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Transactions;

/// <summary>Checks a transaction before any of it is applied. The caller holds the store's lock.</summary>
internal static class TransactionRules
{
    /// <summary>This is far above <c>osd_max_object_size</c>, and only keeps offsets from overflowing.</summary>
    private const ulong ObjectBytesMax = 1UL << 40;

    /// <summary>An onode and its xattrs must fit in one index record.</summary>
    private const int XattrBytesMax = IndexRecords.ValueBytesMax - (256 << 10);

    private const int EntryBytesMax = IndexRecords.ValueBytesMax - (64 << 10);

    /// <exception cref="ArgumentException">The transaction exceeds a limit of the store.</exception>
    /// <exception cref="InvariantException">
    /// The transaction uses a missing collection, or an object of another pool. That is a bug in the caller.
    /// </exception>
    public static void Check(PgId pg, StoreTransaction transaction, StoreCatalog catalog)
    {
        Collection? collection = catalog.Find(pg);
        bool exists = collection is not null;
        Dictionary<ObjectId, long>? xattrBytes = null;
        foreach (StoreOp op in transaction)
        {
            if (op is CreateCollection)
            {
                exists = true;
                continue;
            }

            Invariant.Require(exists, $"pg {pg} has no collection for {op.GetType().Name}");
            if (op is ObjectStoreOp of)
            {
                Invariant.Require(of.Object.Pool == pg.Pool, $"{of.Object} is of another pool than pg {pg}");
                Invariant.Require(of.Object.Snapshot == ObjectId.Head || op is RemoveObject, $"{of.Object} is kept as it is");
            }

            switch (op)
            {
                case RemoveObject or ClearXattrs:
                    (xattrBytes ??= [])[((ObjectStoreOp)op).Object] = 0;
                    break;
                case CloneObject clone:
                    bool isState = clone.Target.Snapshot is > 0 and < ObjectId.Head && clone.Target.Family.Equals(clone.Object);
                    Invariant.Require(isState, $"{clone.Target} is no older state of {clone.Object}");
                    break;
                case RemoveCollection:
                    exists = false;
                    break;
                case WriteData write:
                    RequireSize(write.Object, write.Offset, (ulong)write.Data.Length);
                    break;
                case ZeroData zero:
                    RequireSize(zero.Object, zero.Offset, zero.Length);
                    break;
                case TruncateData truncate:
                    RequireSize(truncate.Object, truncate.Size, 0);
                    break;
                case SetXattr set:
                    long after = XattrBytes(set.Object) + OnodeCodec.XattrBytes(set.Name, set.Value.Length);
                    Require(after <= XattrBytesMax, $"{set.Object} would have {after} bytes of xattrs, more than {XattrBytesMax}");
                    (xattrBytes ??= [])[set.Object] = after;
                    break;
                case SetOmap set:
                    Require(
                        set.Value.Length + Encoding.UTF8.GetByteCount(set.Key) <= EntryBytesMax,
                        $"omap entry {set.Key} of {set.Object} is above {EntryBytesMax} bytes");
                    break;
                case SetMeta set:
                    Require(
                        set.Value.Length + Encoding.UTF8.GetByteCount(set.Key) <= EntryBytesMax,
                        $"metadata {set.Key} of pg {pg} is above {EntryBytesMax} bytes");
                    break;
                case SetLog set:
                    Require(set.Value.Length <= EntryBytesMax, $"log entry {set.Version} of pg {pg} is above {EntryBytesMax} bytes");
                    break;
            }
        }

        long XattrBytes(ObjectId id) =>
            xattrBytes is not null && xattrBytes.TryGetValue(id, out long bytes) ? bytes
            : collection is null ? 0 : catalog.Find(collection, id)?.XattrBytes ?? 0;
    }

    /// <summary>Whether it may make the store fuller by more than metadata.</summary>
    public static bool NeedsSpace(StoreTransaction transaction) =>
        transaction.DataBytes > 0
        || transaction.Ops.Any(static op => op is SetOmap or SetXattr)
            && !transaction.Ops.Any(
                static op => op is RemoveObject or RemoveCollection or RemoveOmap or ClearOmap or TruncateData or ZeroData);

    private static void RequireSize(ObjectId id, ulong offset, ulong length) =>
        Require(
            offset <= ObjectBytesMax && length <= ObjectBytesMax - offset,
            $"{id}: range {offset}+{length} is above the store's {ObjectBytesMax} bytes");

    private static void Require(bool condition, [InterpolatedStringHandlerArgument(nameof(condition))] ref FailureText message)
    {
        if (!condition)
        {
            throw new ArgumentException(message.ToStringAndClear());
        }
    }
}
