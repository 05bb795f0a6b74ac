using System.Text;
using Cairn.Client.Striping;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// A file of any size in a pool. A small file is one plain object, and a larger one is striped over objects of 4 MiB. The first object has
/// the file's name and holds its layout. The others are in the namespace NAMESPACE.stripes, so that listings of files don't show them.
/// </summary>
/// <remarks>
/// A file is replaced atomically. The new pieces are written beside the old ones, then one operation switches the first object to them, and
/// then the old pieces are removed. A concurrent reader gets the old file or an error that it has changed, never a mixture. If two clients
/// write at once, one of them wins completely. This class also reads, replaces and removes plain objects, whoever wrote them. A
/// <see cref="PoolContext"/> throws a <see cref="StripedFileException"/> rather than mistake the first object of a striped file for the
/// whole file.
/// </remarks>
/// <param name="pool">The pool and namespace of the file.</param>
/// <param name="name">The file's name: at most 2022 bytes of UTF-8, in a namespace of at most 248.</param>
public sealed class StripedObject(PoolContext pool, string name)
{
    /// <summary>Ceph's usual object size: large enough for the disk, small enough to spread.</summary>
    public const int ObjectSize = StripedFiles.PieceBytes;

    /// <summary>The most data that one operation carries. A larger plain object can't be written in one go.</summary>
    public const int PlainBytesLimit = ObjectLimits.OperationBytesMax;

    internal const int PiecesInFlight = 8;

    private static readonly IReadOnlyDictionary<string, byte[]> NoXattrs = new Dictionary<string, byte[]>();

    private readonly PoolContext _pieces = pool.WithNamespace(StripesNamespace.Of(pool.Namespace));

    /// <summary>The file's name.</summary>
    public string Name => name;

    /// <summary>
    /// Files of up to this size are written as one plain object, which any client can read whole. Writing one takes that much memory. The
    /// default is 4 MiB, and the maximum is <see cref="PlainBytesLimit"/>, which <c>cairn put</c> uses.
    /// </summary>
    public int PlainBytesMax { get; init; } = ObjectSize;

    /// <summary>Stores the whole file, reading the stream from its current position to its end.</summary>
    /// <param name="source">The data. It stays open.</param>
    /// <param name="xattrs">Xattrs to store with the file. Those of an earlier version stay unless they are given again.</param>
    /// <param name="progress">Receives counts of bytes as they become durable.</param>
    /// <param name="cancellationToken">
    /// Cancelling leaves the old file. During the last step, it leaves either the old or the new one.
    /// </param>
    /// <returns>Bytes written.</returns>
    public async Task<long> UploadAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]>? xattrs = null,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(source);
        CheckName();
        if (xattrs?.ContainsKey(StripeLayout.Xattr) == true)
        {
            throw new CairnException(
                CairnStatus.InvalidArgument, $"'{name}' can't be given the xattr '{StripeLayout.Xattr}': it tells where a striped file is");
        }

        StripedWriter writer = new(pool, _pieces, name, PlainBytesMax, progress);
        return await StoreAsync(writer, source, xattrs ?? NoXattrs, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Fetches the file whole into a stream.</summary>
    /// <param name="destination">Gets the data. It stays open.</param>
    /// <param name="progress">Receives counts of bytes as they are written to the destination.</param>
    /// <param name="cancellationToken">Cancels the download. Part of the file may have been written.</param>
    /// <returns>The same information that <see cref="StatAsync"/> returns.</returns>
    /// <exception cref="ObjectNotFoundException">There is no such file.</exception>
    public async Task<StripedInfo> DownloadToAsync(
        Stream destination, IProgress<long>? progress = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(destination);
        OperationResult head = await pool.OperateAsync(
            name, new ObjectOperation().Stat().GetXattrs().Read(0, ObjectSize), cancellationToken).ConfigureAwait(false);
        StripedInfo info = Describe(head, out StripeLayout? layout);
        ReadOnlyMemory<byte> first = head.Steps[2].Data;
        if (layout is not null && head.Steps[0].Info!.Value.Size is var length && length != layout.PieceLength(0))
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"the first piece of '{name}' has {length} bytes, {layout.PieceLength(0)} are due: somebody took it for the whole file");
        }

        await destination.WriteAsync(first, cancellationToken).ConfigureAwait(false);
        progress?.Report(first.Length);
        FurtherPieces further = new(new FileContent(pool, _pieces, name, info, layout));
        await further.CopyToAsync(destination, progress, cancellationToken).ConfigureAwait(false);
        return info;
    }

    /// <summary>Opens the file for random access, to read parts of a large file.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>
    /// A seekable stream of the current version. Once that version is replaced or removed, further reads fail with a
    /// <see cref="CairnException"/>.
    /// </returns>
    /// <exception cref="ObjectNotFoundException">There is no such file.</exception>
    public async Task<Stream> OpenReadAsync(CancellationToken cancellationToken = default)
    {
        OperationResult head = await pool.OperateAsync(
            name, new ObjectOperation().Stat().GetXattrs(), cancellationToken).ConfigureAwait(false);
        StripedInfo info = Describe(head, out StripeLayout? layout);
        return new ContentStream(new FileContent(pool, _pieces, name, info, layout));
    }

    /// <summary>Asks for size, time, version and xattrs.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>What is known of the file.</returns>
    /// <exception cref="ObjectNotFoundException">There is no such file.</exception>
    public async Task<StripedInfo> StatAsync(CancellationToken cancellationToken = default)
    {
        OperationResult head = await pool.OperateAsync(name, new ObjectOperation().Stat().GetXattrs(), cancellationToken)
            .ConfigureAwait(false);
        return Describe(head, out _);
    }

    /// <summary>Removes the file with all its pieces.</summary>
    /// <param name="cancellationToken">Cancels the removal. Some pieces may be gone already, so remove the file again.</param>
    /// <returns>A task that completes when all is gone.</returns>
    /// <exception cref="ObjectNotFoundException">There is no such file.</exception>
    public async Task RemoveAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            // The pieces go first, so that a retry after a failure can still find them through the first object.
            StripeLayout? layout = await StripeLayout.FindAsync(pool, name, cancellationToken).ConfigureAwait(false);
            if (layout is not null)
            {
                await StripedWriter.RemovePiecesAsync(_pieces, name, layout, null, cancellationToken).ConfigureAwait(false);
            }

            try
            {
                await pool.OperateAsync(name, StripeLayout.AddCheck(new ObjectOperation(), layout).Remove(), cancellationToken)
                    .ConfigureAwait(false);
                return;
            }
            catch (ConditionFailedException)
            {
                // It was replaced meanwhile.
            }
        }
    }

    /// <summary>
    /// Restores the file from a snapshot of its namespace, by rewriting it. If the file did not exist then, it is removed.
    /// </summary>
    /// <param name="snapshot">The snapshot's number.</param>
    /// <param name="cancellationToken">As for <see cref="UploadAsync"/>.</param>
    /// <returns>A task that completes when it is done.</returns>
    /// <exception cref="SnapshotNotFoundException">There is no such snapshot.</exception>
    public async Task RestoreAsync(long snapshot, CancellationToken cancellationToken = default)
    {
        StripedObject then = new(pool.AtSnapshot(snapshot), name);
        try
        {
            StripedInfo info = await then.StatAsync(cancellationToken).ConfigureAwait(false);
            await using Stream content = await then.OpenReadAsync(cancellationToken).ConfigureAwait(false);
            StripedWriter writer = new(pool, _pieces, name, PlainBytesMax, progress: null) { ReplacesXattrs = true };
            await StoreAsync(writer, content, info.Xattrs, cancellationToken).ConfigureAwait(false);
        }
        catch (ObjectNotFoundException)
        {
            try
            {
                await RemoveAsync(cancellationToken).ConfigureAwait(false);
            }
            catch (ObjectNotFoundException)
            {
                // The file is absent, as it was at the snapshot.
            }
        }
    }

    /// <returns>Bytes written.</returns>
    private async Task<long> StoreAsync(
        StripedWriter writer, Stream source, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        long size;
        try
        {
            size = await writer.WriteAsync(source, xattrs, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await writer.RemoveWrittenAsync(cancellationToken.IsCancellationRequested).ConfigureAwait(false);
            throw;
        }

        if (writer.Replaced is { } replaced)
        {
            await StripedWriter.RemovePiecesAsync(_pieces, name, replaced, null, cancellationToken).ConfigureAwait(false);
        }

        return size;
    }

    /// <summary>
    /// Applies one limit to files of all sizes. It leaves room for the longer names and namespace of a large file's pieces.
    /// </summary>
    private void CheckName()
    {
        int nameMax = ObjectLimits.NameBytesMax - StripeLayout.PieceSuffixBytes;
        if (Encoding.UTF8.GetByteCount(name) is var bytes && bytes > nameMax)
        {
            throw new CairnException(CairnStatus.NameTooLong, $"the file's name has {bytes} bytes, at most {nameMax} are allowed");
        }

        if (Encoding.UTF8.GetByteCount(_pieces.Namespace) > ObjectLimits.NamespaceBytesMax)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the namespace is too long for files: that of their pieces, '{_pieces.Namespace}', "
                + $"may have {ObjectLimits.NamespaceBytesMax} bytes");
        }
    }

    private StripedInfo Describe(OperationResult head, out StripeLayout? layout)
    {
        Dictionary<string, byte[]> xattrs = head.Steps[1].Entries.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
        layout = xattrs.Remove(StripeLayout.Xattr, out byte[]? encoded) ? StripeLayout.Decode(encoded, name) : null;
        ObjectInfo first = head.Steps[0].Info!.Value;
        return new StripedInfo(layout?.Size ?? first.Size, first.Modified, first.Version, 1 + (layout?.PieceCount ?? 0), xattrs);
    }
}
