using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Transactions;

/// <summary>Validates a transaction before any of it is applied. The caller holds the store's lock.</summary>
internal static class TransactionValidator
{
    /// <summary>This is far above <c>osd_max_object_size</c>, and only keeps offsets from overflowing.</summary>
    private const ulong MaxObjectBytes = 1UL << 40;

    /// <summary>A record is read and written in one piece, under the lock if it is cached.</summary>
    private const int MaxRecordBytes = (2 << 20) - 4096;

    /// <summary>
    /// The limit for the length of names in a key, in UTF-16 code units, each of which takes up to three bytes.
    /// </summary>
    private const int MaxNameLength = (IndexStore.MaxKeyBytes - 64) / 3;

    /// <summary>An onode and its xattrs are one index record.</summary>
    private const int MaxXattrBytes = MaxRecordBytes - (256 << 10);

    private const int MaxEntryBytes = MaxRecordBytes - (64 << 10);

    /// <summary>
    /// Checks that all operations can be applied in order. It changes nothing, and so tracks the effects of earlier
    /// operations itself: whether the collection exists, and the size of xattrs.
    /// </summary>
    /// <param name="isRewrite">Whether the transaction comes from the <see cref="ExtentCoalescer"/>.</param>
    /// <exception cref="ArgumentException">The transaction exceeds a limit of the store.</exception>
    /// <exception cref="InvariantException">
    /// The transaction refers to a missing collection or an object in another pool, which is a bug in the caller.
    /// </exception>
    public static void Validate(PgId pg, StoreTransaction transaction, StoreCatalog catalog, bool isRewrite)
    {
        Collection? collection = catalog.Find(pg);
        bool collectionExists = collection is not null;

        // This holds the size of each object's xattrs after the operations so far, if they have changed it. It is
        // created only when it is needed.
        Dictionary<ObjectId, long>? xattrSizes = null;
        foreach (StoreOp op in transaction)
        {
            if (op is CreateCollection)
            {
                collectionExists = true;
                continue;
            }

            Invariant.Require(
                collectionExists,
                $"cannot apply {op.GetType().Name}: the collection of pg {pg} does not exist"
            );
            ValidateNames(pg, op, isRewrite);
            switch (op)
            {
                case RemoveCollection:
                    collectionExists = false;
                    break;
                case RemoveObject or ClearXattrs:
                    ObjectId cleared = ((PerObjectStoreOp)op).Object;
                    xattrSizes ??= [];
                    xattrSizes[cleared] = 0;
                    break;
                case SetXattr set:
                    xattrSizes ??= [];
                    AddXattr(set, xattrSizes, catalog, collection);
                    break;
                case RenameObject rename:
                    ValidateRename(rename);
                    xattrSizes ??= [];
                    CarryOverXattrs(rename, xattrSizes, catalog, collection);
                    break;
                default:
                    ValidateArguments(pg, op);
                    break;
            }
        }
    }

    /// <summary>Whether the transaction may consume space for more than metadata.</summary>
    public static bool NeedsSpace(StoreTransaction transaction)
    {
        if (transaction.DataBytes > 0)
        {
            return true;
        }

        bool addsEntries = transaction.Ops.Any(static op => op is SetOmap or SetXattr);
        return addsEntries && !transaction.Ops.Any(MayFreeSpace);
    }

    private static bool MayFreeSpace(StoreOp op) =>
        op is RemoveObject or RemoveCollection or RemoveOmap or ClearOmap or TruncateData or ZeroData;

    /// <summary>Adds an xattr to its object's total in <paramref name="xattrSizes"/>, and checks the limit.</summary>
    private static void AddXattr(
        SetXattr set,
        Dictionary<ObjectId, long> xattrSizes,
        StoreCatalog catalog,
        Collection? collection
    )
    {
        long before = GetXattrBytes(set.Object, xattrSizes, catalog, collection);
        long after = before + OnodeCodec.GetXattrSize(set.Name, set.Value.Length);
        RequireArgument(
            after <= MaxXattrBytes,
            $"{set.Object} would have {after} bytes of xattrs, which exceeds the limit of {MaxXattrBytes}"
        );
        xattrSizes[set.Object] = after;
    }

    /// <summary>
    /// Updates <paramref name="xattrSizes"/> for a rename. The target keeps its own xattrs if the source does not
    /// exist, so it is given the larger of the two sizes.
    /// </summary>
    private static void CarryOverXattrs(
        RenameObject rename,
        Dictionary<ObjectId, long> xattrSizes,
        StoreCatalog catalog,
        Collection? collection
    )
    {
        long sourceBytes = GetXattrBytes(rename.Object, xattrSizes, catalog, collection);
        long targetBytes = GetXattrBytes(rename.Target, xattrSizes, catalog, collection);
        xattrSizes[rename.Target] = Math.Max(sourceBytes, targetBytes);
        xattrSizes[rename.Object] = 0;
    }

    /// <summary>Returns the size of an object's xattrs after the operations so far.</summary>
    private static long GetXattrBytes(
        ObjectId id,
        Dictionary<ObjectId, long> xattrSizes,
        StoreCatalog catalog,
        Collection? collection
    )
    {
        if (xattrSizes.TryGetValue(id, out long changedSize))
        {
            return changedSize;
        }

        Onode? onode = collection is null ? null : catalog.Find(collection, id);
        return onode?.XattrBytes ?? 0;
    }

    /// <summary>Performs the checks that do not depend on the store's content or on earlier operations.</summary>
    private static void ValidateArguments(PgId pg, StoreOp op)
    {
        switch (op)
        {
            case CloneObject clone:
                ValidateClone(clone);
                break;
            case WriteData write:
                ValidateRange(write.Object, write.Offset, (ulong)write.Data.Length);
                break;
            case MoveData move:
                // Data can be moved only from an object's own pending version into the object.
                Invariant.Require(
                    move.Source.Equals(move.Object.PendingId) && !move.Object.IsPending,
                    $"cannot move data from {move.Source}"
                );
                ValidateRange(move.Object, move.Offset, move.Length);
                break;
            case MarkDataLost lost:
                ValidateRange(lost.Object, lost.Offset, lost.Length);
                break;
            case ZeroData zero:
                ValidateRange(zero.Object, zero.Offset, zero.Length);
                break;
            case TruncateData truncate:
                ValidateRange(truncate.Object, truncate.Size, length: 0);
                break;
            case SetOmap set:
                RequireArgument(
                    set.Value.Length + Encoding.UTF8.GetByteCount(set.Key) <= MaxEntryBytes,
                    $"omap entry '{set.Key}' in object {set.Object} exceeds the limit of {MaxEntryBytes} bytes"
                );
                break;
            case SetMeta set:
                RequireArgument(
                    set.Value.Length + Encoding.UTF8.GetByteCount(set.Key) <= MaxEntryBytes,
                    $"metadata entry '{set.Key}' in pg {pg} exceeds the limit of {MaxEntryBytes} bytes"
                );
                break;
            case SetLog set:
                RequireArgument(
                    set.Value.Length <= MaxEntryBytes,
                    $"log entry {set.Version} in pg {pg} exceeds the limit of {MaxEntryBytes} bytes"
                );
                break;
        }
    }

    private static void ValidateClone(CloneObject clone)
    {
        bool targetIsSnapshot = clone.Target.Snapshot is > 0 and < ObjectId.Head && !clone.Target.IsPending;
        bool isValidClone = targetIsSnapshot && clone.Target.HeadId.Equals(clone.Object);
        Invariant.Require(isValidClone, $"{clone.Target} is not a valid clone of {clone.Object}");
    }

    /// <summary>Checks that the source is the target's temporary copy.</summary>
    private static void ValidateRename(RenameObject rename)
    {
        bool isTempCopy = rename.Target.Snapshot == ObjectId.Head && rename.Object.Equals(rename.Target.TempId);
        Invariant.Require(isTempCopy, $"{rename.Object} is not the temporary copy of {rename.Target}");
    }

    private static void ValidateRange(ObjectId id, ulong offset, ulong length) =>
        RequireArgument(
            offset <= MaxObjectBytes && length <= MaxObjectBytes - offset,
            $"{id}: range {offset}+{length} exceeds the maximum object size of {MaxObjectBytes} bytes"
        );

    private static void RequireArgument(
        bool condition,
        [InterpolatedStringHandlerArgument(nameof(condition))] ref AssertionMessageHandler message
    )
    {
        if (!condition)
        {
            throw new ArgumentException(message.ToStringAndClear());
        }
    }

    /// <summary>
    /// Checks that the operation may be applied to its object, and that its key and the object's name are not too long.
    /// </summary>
    private static void ValidateNames(PgId pg, StoreOp op, bool isRewrite)
    {
        int longestName = op switch
        {
            SetOmap set => set.Key.Length,
            RemoveOmap remove => remove.Key.Length,
            SetMeta set => set.Key.Length,
            _ => 0,
        };

        if (op is PerObjectStoreOp objectOp)
        {
            ObjectId id = objectOp.Object;
            ValidateTarget(pg, op, id, isRewrite);

            // The namespace and the name are stored in one key, so they share the limit.
            longestName = Math.Max(longestName, id.Namespace.Length + id.Name.Length);
        }

        RequireArgument(
            longestName <= MaxNameLength,
            $"a name of {longestName} characters exceeds the limit of {MaxNameLength}"
        );
    }

    /// <summary>Checks that an object is in the pool of the PG, and accepts the operation.</summary>
    private static void ValidateTarget(PgId pg, StoreOp op, ObjectId id, bool isRewrite)
    {
        Invariant.Require(id.Pool == pg.Pool, $"{id} does not belong to the pool of pg {pg}");

        // Only the head of an object accepts every operation. Any version can be removed, and a pending one can
        // also be written. A clone can only be rewritten.
        bool isWritable = id.IsPending || isRewrite;
        Invariant.Require(
            id.Snapshot == ObjectId.Head || op is RemoveObject || (isWritable && op is WriteData),
            $"{id} is a snapshot clone and cannot be modified"
        );
    }
}
