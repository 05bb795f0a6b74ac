using Cairn.Objects.Operations;

namespace Cairn.Client.Striping;

/// <summary>The data of one version of a file, plain or striped. It never returns data of a version that has replaced this one.</summary>
/// <param name="layout">Null: the file is one plain object.</param>
internal sealed class FileContent(PoolContext pool, PoolContext pieces, string name, StripedInfo info, StripeLayout? layout)
{
    public long Size => info.Size;

    /// <summary>Bytes of each piece but the last. A plain object is read in such pieces too.</summary>
    public int PieceBytes => layout?.ObjectSize ?? StripedObject.ObjectSize;

    /// <summary>Reads a range that lies within the file, and within one piece.</summary>
    /// <exception cref="CairnException">The file was changed or removed meanwhile, or is damaged.</exception>
    public async Task<ReadBuffer> ReadAsync(long offset, int length, CancellationToken cancellationToken)
    {
        ReadBuffer read;
        try
        {
            read = await BeginRead(offset, length, cancellationToken).ConfigureAwait(false);
        }
        catch (CairnException e) when (e is ObjectNotFoundException or ConditionFailedException)
        {
            throw new CairnException(e.Status, $"'{name}' was changed or removed while it was read", e)
            {
                ErrorCode = ErrorCode.ObjectChanged,
            };
        }

        if (read.Memory.Length != length)
        {
            int found = read.Memory.Length;
            read.Dispose();
            throw new CairnException(CairnStatus.IoError, $"a piece of '{name}' has {found} bytes, {length} are due");
        }

        return read;
    }

    private ValueTask<ReadBuffer> BeginRead(long offset, int length, CancellationToken cancellationToken)
    {
        if (layout is null)
        {
            return pool.ReadCheckedAsync(name, new AssertVersionOp(info.Version.ToEversion()), offset, length, cancellationToken);
        }

        // Pieces after the first are never rewritten. The first one gets a different layout when the file is replaced.
        (long index, long start) = Math.DivRem(offset, PieceBytes);
        return index == 0
            ? pool.ReadCheckedAsync(
                name, new CompareXattrOp(StripeLayout.Xattr, Comparison.Equal, layout.Encode()), offset, length, cancellationToken)
            : pieces.ReadBufferAsync(layout.PieceName(name, (int)index), start, length, cancellationToken);
    }
}
