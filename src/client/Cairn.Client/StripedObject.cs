using System.Text;
using Cairn.Client.Striping;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// An object of any size. A small one is stored as a single plain object, and a larger one is striped across underlying
/// objects that each hold one 4 MiB stripe unit. The first has the striped object's name and stores its layout. The
/// others are in the namespace NAMESPACE.stripes, so that they do not appear in listings.
/// </summary>
/// <remarks>
/// A striped object is replaced atomically: the new stripe units are written alongside the old ones, a single operation
/// switches the first underlying object to them, and then the old ones are removed. A concurrent reader gets either the
/// old data or an error stating that it has changed, never a mixture. If two clients write concurrently, one of them
/// wins completely. Writes at an offset, appends and truncations take turns under a lock, and change the data in place.
/// The cluster removes whatever a writer that dies leaves behind. This class also handles plain objects written by any
/// client. A <see cref="PoolContext"/> throws <see cref="StripedFileException"/> rather than treat the first stripe
/// unit as the entire object.
/// </remarks>
/// <param name="pool">The pool and namespace of the object.</param>
/// <param name="name">The object name: at most 2022 bytes of UTF-8, in a namespace of at most 248 bytes.</param>
public sealed class StripedObject(PoolContext pool, string name) : IStripedObject
{
    /// <summary>
    /// Ceph's default object size: large enough for efficient disk I/O, and small enough to distribute well.
    /// </summary>
    public const int ObjectSize = StripedObjectFormat.StripeUnitBytes;

    /// <summary>
    /// The maximum amount of data in one operation. A larger plain object cannot be written in a single operation.
    /// </summary>
    public const int PlainBytesLimit = ObjectLimits.MaxOperationBytes;

    internal const int MaxUnitsInFlight = 8;

    private static readonly IReadOnlyDictionary<string, byte[]> NoXattrs = new Dictionary<string, byte[]>();

    private readonly PoolContext _stripes = pool.WithNamespace(StripeNamespace.GetName(pool.Namespace));

    /// <summary>Its asynchronous waiters are served in order.</summary>
    private readonly SemaphoreSlim _turn = new(1);

    /// <summary>The object name.</summary>
    public string Name => name;

    /// <summary>
    /// The maximum size that is written as a single plain object, which any client can read. Writing one needs that
    /// much memory. The default is 4 MiB. The maximum is <see cref="PlainBytesLimit"/>, which <c>cairn put</c> uses.
    /// </summary>
    public int PlainBytesMax { get; init; } = ObjectSize;

    /// <summary>Uploads the object, reading the stream from its current position to its end.</summary>
    /// <param name="source">The data. The stream is left open.</param>
    /// <param name="xattrs">
    /// The xattrs to store with the object. Those of an earlier version are kept unless they are specified again.
    /// </param>
    /// <param name="progress">Receives byte counts as data becomes durable.</param>
    /// <param name="cancellationToken">
    /// Cancels the upload, leaving the old version. During the last step, either the old or the new version may remain.
    /// </param>
    /// <returns>The number of bytes written.</returns>
    public async Task<long> UploadAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]>? xattrs = null,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(source);
        ValidateName();
        foreach (string xattr in xattrs?.Keys ?? [])
        {
            StripeLayout.RequireOtherXattr(xattr, name);
        }

        return await new StripedWriter(pool, name, PlainBytesMax, progress)
            .WriteAsync(source, xattrs ?? NoXattrs, cancellationToken)
            .NoContext();
    }

    /// <summary>Writes at an offset, creating and growing the object as needed. Any gap reads as zeros.</summary>
    /// <param name="offset">The offset of the first byte, up to 1 TiB beyond the end.</param>
    /// <param name="data">The data.</param>
    /// <param name="cancellationToken">Cancels the write.</param>
    /// <returns>The object's new size.</returns>
    /// <remarks>
    /// Existing data is overwritten atomically only within each stripe unit, so a failure or a concurrent reader can
    /// see part of a write.
    /// </remarks>
    /// <exception cref="LockLostException">
    /// This client was out of contact for over 30 seconds, and another has taken over.
    /// </exception>
    public Task<long> WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(offset, long.MaxValue - data.Length);
        return EditAsync(offset, data, null, cancellationToken);
    }

    /// <summary>
    /// Appends data atomically, creating the object if necessary. Concurrent appends are applied one after the other.
    /// </summary>
    /// <param name="data">The data.</param>
    /// <param name="cancellationToken">Cancels the wait. The data may still be appended.</param>
    /// <returns>The object's new size, which is where the data ends.</returns>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public Task<long> AppendAsync(ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default) =>
        EditAsync(null, data, null, cancellationToken);

    /// <summary>Sets the object's size atomically. An added part reads as zeros.</summary>
    /// <param name="size">The new size, up to 1 TiB beyond the end.</param>
    /// <param name="cancellationToken">Cancels the wait. The size may still change.</param>
    /// <returns>A task that completes when the size has changed.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public Task TruncateAsync(long size, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(size);
        return EditAsync(null, default, size, cancellationToken);
    }

    /// <summary>
    /// Opens the object for writing in place. To replace it atomically, use <see cref="UploadAsync"/>.
    /// </summary>
    /// <param name="mode">The same as for a file.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// A stream that buffers up to 16 MiB. Data is durable once it has been flushed or the stream is disposed. Seeking
    /// flushes it synchronously. With <see cref="FileMode.Append"/>, it cannot seek, and each flush is one
    /// <see cref="AppendAsync"/>.
    /// </returns>
    /// <exception cref="ObjectNotFoundException">The mode requires the object to exist.</exception>
    /// <exception cref="ObjectExistsException">The mode requires the object not to exist.</exception>
    public async Task<Stream> OpenWriteAsync(
        FileMode mode = FileMode.OpenOrCreate,
        CancellationToken cancellationToken = default
    )
    {
        ValidateName();
        await (
            mode switch
            {
                FileMode.Create => UploadAsync(Stream.Null, cancellationToken: cancellationToken),
                FileMode.Truncate => TruncateAsync(0, cancellationToken),
                FileMode.Open => Task.CompletedTask,
                FileMode.CreateNew or FileMode.OpenOrCreate or FileMode.Append => pool.CreateAsync(
                    name,
                    exclusive: mode == FileMode.CreateNew,
                    cancellationToken
                ),
                _ => throw new ArgumentOutOfRangeException(nameof(mode)),
            }
        ).NoContext();
        return new StripedWriteStream(
            this,
            (await StatAsync(cancellationToken).NoContext()).Size,
            mode == FileMode.Append
        );
    }

    /// <summary>Downloads the entire object to a stream.</summary>
    /// <param name="destination">The stream that receives the data. It is left open.</param>
    /// <param name="progress">Receives byte counts as data is written to the destination.</param>
    /// <param name="cancellationToken">Cancels the download. Part of the data may have been written.</param>
    /// <returns>The same information that <see cref="StatAsync"/> returns.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task<StripedInfo> DownloadToAsync(
        Stream destination,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(destination);
        OperationResult head = await pool.OperateAsync(
                name,
                new ObjectOperation().Stat().GetXattrs().Read(0, ObjectSize),
                cancellationToken
            )
            .NoContext();
        StripedInfo info = Describe(name, head, out StripeLayout? layout);
        ReadOnlyMemory<byte> first = head.Steps[2].Data;
        if (layout is not null && head.Steps[0].Info!.Value.Size is var length && length != layout.GetUnitLength(0))
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"the first stripe unit of '{name}' is {length} bytes long instead of {layout.GetUnitLength(0)}; "
                    + "a client has modified it as if it were a plain object"
            );
        }

        await destination.WriteAsync(first, cancellationToken).NoContext();
        progress?.Report(first.Length);
        StripeUnitCopier remaining = new(new StripedObjectReader(pool, _stripes, name, info, layout));
        await remaining.CopyToAsync(destination, progress, cancellationToken).NoContext();
        return info;
    }

    /// <summary>Opens the object for random access, to read parts of a large one.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// A seekable stream of the current version and size. Once that version is replaced or removed, further reads fail
    /// with a <see cref="CairnException"/>. They also fail after any change to a plain object, but can see in-place
    /// changes to a striped one.
    /// </returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task<Stream> OpenReadAsync(CancellationToken cancellationToken = default)
    {
        OperationResult head = await pool.OperateAsync(
                name,
                new ObjectOperation().Stat().GetXattrs(),
                cancellationToken
            )
            .NoContext();
        StripedInfo info = Describe(name, head, out StripeLayout? layout);
        return new StripedReadStream(new StripedObjectReader(pool, _stripes, name, info, layout));
    }

    /// <summary>Gets the object's size, modification time, version and xattrs.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The object's metadata.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task<StripedInfo> StatAsync(CancellationToken cancellationToken = default)
    {
        OperationResult head = await pool.OperateAsync(
                name,
                new ObjectOperation().Stat().GetXattrs(),
                cancellationToken
            )
            .NoContext();
        return Describe(name, head, out _);
    }

    /// <summary>Removes the striped object and all its underlying objects.</summary>
    /// <param name="cancellationToken">Cancels the wait. The object may still be removed.</param>
    /// <returns>A task that completes when the object has been removed.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task RemoveAsync(CancellationToken cancellationToken = default)
    {
        for (bool isRemoved = false; !isRemoved; )
        {
            StripeLayout? layout = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
            ObjectOperation remove = StripeLayout.AddLayoutAssertion(new ObjectOperation(), layout).Remove();
            List<StripeIntent> intents = layout is null
                ? []
                : [await StripeIntent.BeginRemovalAsync(pool, name, layout, cancellationToken).NoContext()];
            try
            {
                isRemoved = await StripeIntent
                    .TryCommitAsync(pool, name, remove, intents, cancellationToken)
                    .NoContext();
            }
            finally
            {
                await Task.WhenAll(intents.Select(intent => intent.EndAsync(cancellationToken))).NoContext();
            }

            // It was replaced, unless this fails.
            _ = isRemoved ? null : await StatAsync(cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Restores the data and xattrs, but not the omap, from a snapshot. If the object was absent, it is removed.
    /// </summary>
    /// <param name="snapshot">The snapshot number.</param>
    /// <param name="cancellationToken">The same as for <see cref="UploadAsync"/>.</param>
    /// <returns>A task that completes when the object has been restored.</returns>
    /// <exception cref="SnapshotNotFoundException">The snapshot does not exist.</exception>
    public async Task RestoreAsync(long snapshot, CancellationToken cancellationToken = default)
    {
        StripedObject snapshotObject = new(pool.AtSnapshot(snapshot), name);
        try
        {
            StripedInfo info = await snapshotObject.StatAsync(cancellationToken).NoContext();
            using Stream content = await snapshotObject.OpenReadAsync(cancellationToken).NoContext();
            StripedWriter writer = new(pool, name, PlainBytesMax, progress: null) { ReplacesXattrs = true };
            await writer.WriteAsync(content, info.Xattrs, cancellationToken).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            try
            {
                await RemoveAsync(cancellationToken).NoContext();
            }
            catch (ObjectNotFoundException)
            {
                // The object is absent, as it was at the snapshot.
            }
        }
    }

    private async Task<long> EditAsync(
        long? offset,
        ReadOnlyMemory<byte> data,
        long? size,
        CancellationToken cancellationToken
    )
    {
        ValidateName();
        await _turn.WaitAsync(cancellationToken).NoContext();
        try
        {
            return await new StripedEditor(pool, name, Math.Clamp(PlainBytesMax, ObjectSize, PlainBytesLimit))
            {
                Offset = offset,
                Data = data,
                Size = size,
            }
                .RunAsync(cancellationToken)
                .NoContext();
        }
        finally
        {
            _turn.Release();
        }
    }

    /// <summary>
    /// Applies the same name limit regardless of size. It allows for the longer names and namespace of the underlying
    /// objects.
    /// </summary>
    private void ValidateName()
    {
        int nameMax = ObjectLimits.MaxNameBytes - StripeLayout.UnitSuffixBytes;
        if (Encoding.UTF8.GetByteCount(name) is var bytes && bytes > nameMax)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the object name is {bytes} bytes long; the maximum is {nameMax}"
            );
        }

        if (Encoding.UTF8.GetByteCount(_stripes.Namespace) > ObjectLimits.MaxNamespaceBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the namespace is too long for striped objects: the namespace of their underlying objects, '{_stripes.Namespace}', "
                    + $"must not exceed {ObjectLimits.MaxNamespaceBytes} bytes"
            );
        }
    }

    internal static StripedInfo Describe(string name, OperationResult head, out StripeLayout? layout)
    {
        Dictionary<string, byte[]> xattrs = head.Steps[1]
            .Entries.ToDictionary(v => v.Key, v => v.Value.ToArray(), StringComparer.Ordinal);
        layout = xattrs.Remove(StripeLayout.Xattr, out byte[]? encoded) ? StripeLayout.Decode(encoded, name) : null;
        ObjectInfo first = head.Steps[0].Info!.Value;
        return new StripedInfo(
            layout?.Size ?? first.Size,
            first.Modified,
            first.Version,
            1 + (layout?.ExtraUnitCount ?? 0),
            xattrs
        );
    }
}
