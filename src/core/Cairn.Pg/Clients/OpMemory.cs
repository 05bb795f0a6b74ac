using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Clients;

/// <summary>The memory that an operation needs beyond its payload, while it runs and until its reply is sent.</summary>
/// <param name="DataBytes">The object data that it reads or generates.</param>
/// <param name="ValueBytes">
/// The most that its other results can take, such as omap entries and listed names. They are usually much smaller.
/// </param>
public readonly record struct OpMemory(long DataBytes, long ValueBytes)
{
    /// <summary>
    /// An operation that needs no more than this reserves nothing. The number of requests is limited.
    /// </summary>
    public const int MaxUnreservedBytes = 16 << 10;

    /// <summary>
    /// A read of at most this length is assumed to return that much, which saves looking up the object.
    /// </summary>
    private const ulong MaxAssumedLength = 4 << 20;

    public long TotalBytes => Math.Min(DataBytes + ValueBytes, ObjectLimits.MaxMessageBytes);

    public bool NeedsReservation => DataBytes + ValueBytes > MaxUnreservedBytes;

    /// <summary>Estimates what an operation needs if it is executed now. It need not have been validated.</summary>
    internal static OpMemory Estimate(OsdOp op, IObjectCatalog catalog, PgId pg, OpLimits limits)
    {
        // These are by far the most common operations.
        if (op.Steps is [WriteOp or WriteFullOp])
        {
            return default;
        }

        long dataBytes = 0;
        long valueBytes = 0;
        ulong? objectSize = null;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            ObjectOp step = op.Steps[i];
            ulong? length = GetDataLength(step);
            if (length is null)
            {
                valueBytes += GetMaxValueBytes(step, limits);
                continue;
            }

            // A client that does not know an object's size asks for more than there is.
            if (length > MaxAssumedLength && step is not WriteSameOp)
            {
                objectSize ??= GetMaxObjectSize(op, catalog, pg);
                length = Math.Min(length.Value, objectSize.Value);
            }

            dataBytes += (long)Math.Min(length.Value, ObjectLimits.MaxReplyBytes);
        }

        // An operation is rejected as soon as it has read a page of values too many.
        long maxValueBytes = limits.MaxReplyValueBytes + limits.MaxOmapRangeBytes;
        return new OpMemory(Math.Min(dataBytes, ObjectLimits.MaxMessageBytes), Math.Min(valueBytes, maxValueBytes));
    }

    /// <summary>Returns the most object data that a step reads or generates, or null if it does neither.</summary>
    private static ulong? GetDataLength(ObjectOp step) =>
        step switch
        {
            ReadOp { Length: 0 } or ChecksumOp { Length: 0 } or RollbackOp => ulong.MaxValue,
            ReadOp read => read.Length,
            ChecksumOp checksum => checksum.Length,
            CompareExtentOp compare => (ulong)compare.Data.Length,
            WriteSameOp write => write.Length,
            _ => null,
        };

    private static long GetMaxValueBytes(ObjectOp step, OpLimits limits)
    {
        // An entry is at most as large as all the entries that one operation may set.
        long maxEntryBytes = limits.MaxAttributeBytes;
        return step switch
        {
            OmapGetKeysOp get => get.Keys.Count * maxEntryBytes,
            OmapGetRangeOp get => Math.Clamp(get.Max * maxEntryBytes, 0, limits.MaxOmapRangeBytes),
            GetXattrsOp => limits.MaxAttributeBytes,
            ListObjectsOp or ListChangedObjectsOp => (long)limits.MaxListEntries * ObjectLimits.MaxNameBytes,
            _ => step.ReplyBytes,
        };
    }

    /// <summary>Returns the largest size that the object can have while the operation's steps are executed.</summary>
    private static ulong GetMaxObjectSize(OsdOp op, IObjectCatalog catalog, PgId pg)
    {
        // A name that is too long must not reach the store. Its operation will be rejected.
        const int MaxNameLength = ObjectLimits.MaxNamespaceBytes + ObjectLimits.MaxNameBytes;
        if (op.Object is null || op.Object.Namespace.Length + op.Object.Name.Length > MaxNameLength)
        {
            return 0;
        }

        ulong snapshot = op.Steps is [RollbackOp rollback] ? rollback.Snapshot : op.Object.Snapshot;
        ulong size = ObjectCloneQuery.FindAtSnapshot(catalog, pg, op.Object.HeadId, snapshot)?.Stat.Size ?? 0;
        foreach (ObjectOp step in op.Steps)
        {
            // If a sum overflows, the step is invalid, and the operation is never executed.
            (ulong offset, ulong length) = step.Extent;
            size = step is AppendOp ? size + length : Math.Max(size, offset + length);
        }

        return size;
    }
}
