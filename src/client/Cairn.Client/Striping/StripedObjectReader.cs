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
    /// <summary>
    /// The layout as it was last read, or null if it has not been read again since the object was opened.
    /// </summary>
    private StripeLayout? _latestLayout;

    public long Size => info.Size;

    /// <summary>
    /// The size of each stripe unit except the last. A plain object is also read in units of this size.
    /// </summary>
    public int StripeUnitBytes => layout?.ObjectSize ?? StripedObject.ObjectSize;

    /// <summary>Reads a range that is within a single stripe unit.</summary>
    /// <remarks>
    /// If a read of a striped object fails or is short, its layout is read again to distinguish a change from damage.
    /// </remarks>
    /// <exception cref="CairnException">The object was changed or removed in the meantime, or is corrupted.</exception>
    public async Task<ReadBuffer> ReadAsync(long offset, int length, CancellationToken cancellationToken)
    {
        ReadBuffer read;
        try
        {
            read = await ReadUnlessReplacedAsync(offset, length, cancellationToken).NoContext();
        }
        catch (CairnException e) when (e is ObjectNotFoundException or ConditionFailedException)
        {
            // A plain object has no layout. Its read fails only if it has changed or was removed.
            if (layout is null)
            {
                throw CreateChangedError(e.Status, e);
            }

            await RefreshLayoutAndThrowIfChangedAsync(e.Status, cause: e, cancellationToken).NoContext();

            // The object has not been replaced or shortened, so a missing stripe unit is damage.
            if (e is ObjectNotFoundException)
            {
                throw CreateMissingUnitError(offset, e);
            }

            // Only the layout comparison has failed, after a harmless change such as an append. The repeated read
            // compares with the layout that the refresh has just stored.
            return await ReadAsync(offset, length, cancellationToken).NoContext();
        }

        if (read.Memory.Length != length)
        {
            int actualLength = read.Memory.Length;
            read.Dispose();

            // A short read is damage, unless the striped object has been replaced or truncated.
            if (layout is not null)
            {
                await RefreshLayoutAndThrowIfChangedAsync(CairnStatus.CompareFailed, cause: null, cancellationToken)
                    .NoContext();
            }

            throw CreateShortReadError(actualLength, length);
        }

        return read;
    }

    private CairnException CreateMissingUnitError(long offset, Exception cause) =>
        new(CairnStatus.IoError, $"cannot read '{name}': its stripe unit {offset / StripeUnitBytes} is missing", cause);

    private CairnException CreateShortReadError(int actualLength, int length) =>
        new(
            CairnStatus.IoError,
            $"short read from a stripe unit of '{name}': got {actualLength} bytes, expected {length}"
        );

    private CairnException CreateChangedError(CairnStatus status, Exception? inner) =>
        new(status, $"'{name}' was changed or removed while it was being read", inner)
        {
            ErrorCode = ErrorCode.ObjectChanged,
        };

    /// <summary>
    /// Reads the layout again after a failed read, and throws with the given status and cause if the object was
    /// replaced, removed or shortened. An append also changes the layout, but not the data that is being read.
    /// </summary>
    private async Task RefreshLayoutAndThrowIfChangedAsync(
        CairnStatus status,
        Exception? cause,
        CancellationToken cancellationToken
    )
    {
        StripeLayout? found = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
        if (found is null || found.Generation != layout!.Generation || found.Size < Size)
        {
            throw CreateChangedError(status, cause);
        }

        _latestLayout = found;
    }

    /// <summary>
    /// Reads a range from the underlying object that holds it. The read fails if the object was replaced.
    /// </summary>
    private ValueTask<ReadBuffer> ReadUnlessReplacedAsync(long offset, int length, CancellationToken cancellationToken)
    {
        if (layout is null)
        {
            // A plain object has no layout, so its version identifies its data.
            AssertVersionOp sameVersion = new(info.Version.ToEversion());
            return pool.ReadWithGuardAsync(name, sameVersion, offset, length, cancellationToken);
        }

        // The first stripe unit keeps its name when the object is replaced, but it gets a different layout.
        (long index, long offsetInUnit) = Math.DivRem(offset, StripeUnitBytes);
        if (index == 0)
        {
            // An append also changes the layout, so one that was read again since opening takes precedence.
            StripeLayout expected = _latestLayout ?? layout;
            CompareXattrOp sameLayout = new(StripeLayout.Xattr, Comparison.Equal, expected.Encode());
            return pool.ReadWithGuardAsync(name, sameLayout, offset, length, cancellationToken);
        }

        // The other stripe units need no guard. Their names include the generation, which a replacement changes.
        string unitName = StripeLayout.GetUnitObjectName(name, layout.Generation, (int)index);
        return stripes.ReadBufferAsync(unitName, offsetInUnit, length, cancellationToken);
    }
}
