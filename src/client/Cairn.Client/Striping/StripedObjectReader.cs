using Cairn.Objects.Operations;

namespace Cairn.Client.Striping;

/// <summary>
/// The data of one version of an object, plain or striped. It never returns data of a version that has replaced this
/// one.
/// </summary>
/// <param name="layout">The layout, or null for a plain object.</param>
internal sealed class StripedObjectReader(
    PoolContext pool,
    PoolContext stripes,
    string name,
    StripedInfo info,
    StripeLayout? layout
)
{
    private StripeLayout? _current;

    public long Size => info.Size;

    /// <summary>
    /// The size of each stripe unit except the last. A plain object is also read in units of this size.
    /// </summary>
    public int StripeUnitBytes => layout?.ObjectSize ?? StripedObject.ObjectSize;

    /// <summary>Reads a range that is within a single stripe unit.</summary>
    /// <exception cref="CairnException">The object was changed or removed in the meantime, or is corrupted.</exception>
    public async Task<ReadBuffer> ReadAsync(long offset, int length, CancellationToken cancellationToken)
    {
        ReadBuffer read;
        try
        {
            read = await ReadCoreAsync(offset, length, cancellationToken).NoContext();
        }
        catch (CairnException e) when (e is ObjectNotFoundException or ConditionFailedException)
        {
            if (layout is null || !await IsStillPresentAsync(cancellationToken).NoContext())
            {
                throw CreateChangedError(e.Status, e);
            }

            return e is ConditionFailedException
                ? await ReadAsync(offset, length, cancellationToken).NoContext()
                : throw new CairnException(
                    CairnStatus.IoError,
                    $"cannot read '{name}': its stripe unit {offset / StripeUnitBytes} is missing",
                    e
                );
        }

        if (read.Memory.Length != length)
        {
            int found = read.Memory.Length;
            read.Dispose();
            if (layout is not null && !await IsStillPresentAsync(cancellationToken).NoContext())
            {
                throw CreateChangedError(CairnStatus.CompareFailed, null);
            }

            throw new CairnException(
                CairnStatus.IoError,
                $"short read from a stripe unit of '{name}': got {found} bytes, expected {length}"
            );
        }

        return read;
    }

    private CairnException CreateChangedError(CairnStatus status, Exception? inner) =>
        new(status, $"'{name}' was changed or removed while it was being read", inner)
        {
            ErrorCode = ErrorCode.ObjectChanged,
        };

    /// <summary>An append changes the layout, but not the data that is being read.</summary>
    private async Task<bool> IsStillPresentAsync(CancellationToken cancellationToken)
    {
        StripeLayout? found = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        bool isPresent = found?.Generation == layout!.Generation && found.Size >= Size;
        _current = isPresent ? found : _current;
        return isPresent;
    }

    private ValueTask<ReadBuffer> ReadCoreAsync(long offset, int length, CancellationToken cancellationToken)
    {
        if (layout is null)
        {
            return pool.ReadWithGuardAsync(
                name,
                new AssertVersionOp(info.Version.ToEversion()),
                offset,
                length,
                cancellationToken
            );
        }

        // Stripe units after the first belong to one generation. The first one gets a different layout when the object
        // is replaced.
        (long index, long start) = Math.DivRem(offset, StripeUnitBytes);
        return index == 0
            ? pool.ReadWithGuardAsync(
                name,
                new CompareXattrOp(StripeLayout.Xattr, Comparison.Equal, (_current ?? layout).Encode()),
                offset,
                length,
                cancellationToken
            )
            : stripes.ReadBufferAsync(
                StripeLayout.GetUnitObjectName(name, layout.Generation, (int)index),
                start,
                length,
                cancellationToken
            );
    }
}
