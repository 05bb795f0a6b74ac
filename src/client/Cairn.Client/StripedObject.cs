using System.Text;
using Cairn.Client.Requests;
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

    // The positions of the steps in an operation that reads the first underlying object.
    private const int StatStep = 0;
    private const int XattrsStep = 1;
    private const int ReadStep = 2;

    private static readonly IReadOnlyDictionary<string, byte[]> NoXattrs = new Dictionary<string, byte[]>();

    private readonly PoolContext _stripes = pool.WithNamespace(StripeNamespace.GetName(pool.Namespace));

    /// <summary>
    /// Runs this instance's edits one at a time and in call order, because it serves asynchronous waiters in order.
    /// </summary>
    private readonly SemaphoreSlim _editLock = new(1);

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

        StripedWriter writer = new(pool, name, PlainBytesMax, progress);
        return await writer.WriteAsync(source, xattrs ?? NoXattrs, cancellationToken).NoContext();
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
        return EditAsync(offset, data, size: null, cancellationToken);
    }

    /// <summary>
    /// Appends data atomically, creating the object if necessary. Concurrent appends are applied one after the other.
    /// </summary>
    /// <param name="data">The data.</param>
    /// <param name="cancellationToken">Cancels the wait. The data may still be appended.</param>
    /// <returns>The object's new size, which is where the data ends.</returns>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public Task<long> AppendAsync(ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default) =>
        EditAsync(offset: null, data, size: null, cancellationToken);

    /// <summary>Sets the object's size atomically. An added part reads as zeros.</summary>
    /// <param name="size">The new size, up to 1 TiB beyond the end.</param>
    /// <param name="cancellationToken">Cancels the wait. The size may still change.</param>
    /// <returns>A task that completes when the size has changed.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public Task TruncateAsync(long size, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(size);
        return EditAsync(offset: null, data: default, size, cancellationToken);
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

        // The object is first created or emptied, as the mode requires.
        switch (mode)
        {
            case FileMode.Create:
                await UploadAsync(Stream.Null, cancellationToken: cancellationToken).NoContext();
                break;
            case FileMode.CreateNew:
                await pool.CreateAsync(name, exclusive: true, cancellationToken).NoContext();
                break;
            case FileMode.OpenOrCreate or FileMode.Append:
                await pool.CreateAsync(name, exclusive: false, cancellationToken).NoContext();
                break;
            case FileMode.Truncate:
                await TruncateAsync(0, cancellationToken).NoContext();
                break;
            case FileMode.Open:
                break;
            default:
                throw new ArgumentOutOfRangeException(nameof(mode));
        }

        // This throws if the object does not exist.
        StripedInfo info = await StatAsync(cancellationToken).NoContext();
        bool isAppend = mode == FileMode.Append;
        return new StripedWriteStream(this, info.Size, isAppend);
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

        // One operation reads the metadata together with the first stripe unit, which is the first ObjectSize bytes.
        // That is all of a small object. ReadStep is the index of the Read in this chain.
        ObjectOperation readHead = new ObjectOperation().Stat().GetXattrs().Read(0, ObjectSize);
        OperationResult head = await pool.OperateAsync(name, readHead, cancellationToken).NoContext();
        StripedInfo info = Describe(name, head, out StripeLayout? layout);

        // Only a striped object has a layout.
        if (layout is not null)
        {
            ValidateFirstUnit(head, layout);
        }

        ReadOnlyMemory<byte> firstUnit = head.Steps[ReadStep].Data;
        await destination.WriteAsync(firstUnit, cancellationToken).NoContext();
        progress?.Report(firstUnit.Length);

        // The copier starts at the second unit, so it does nothing for a small object.
        StripedObjectReader reader = new(pool, _stripes, name, info, layout);
        StripeUnitCopier laterUnits = new(reader);
        await laterUnits.CopyToAsync(destination, progress, cancellationToken).NoContext();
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
        OperationResult head = await ReadMetadataAsync(cancellationToken).NoContext();
        StripedInfo info = Describe(name, head, out StripeLayout? layout);
        return new StripedReadStream(new StripedObjectReader(pool, _stripes, name, info, layout));
    }

    /// <summary>Gets the object's size, modification time, version and xattrs.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The object's metadata.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task<StripedInfo> StatAsync(CancellationToken cancellationToken = default)
    {
        OperationResult head = await ReadMetadataAsync(cancellationToken).NoContext();
        return Describe(name, head, out _);
    }

    /// <summary>Removes the striped object and all its underlying objects.</summary>
    /// <param name="cancellationToken">Cancels the wait. The object may still be removed.</param>
    /// <returns>A task that completes when the object has been removed.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public async Task RemoveAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            // The first underlying object holds the layout, which locates the others. It is removed only if the layout
            // is still the one read here. A plain object has no layout.
            StripeLayout? layout = await StripeLayout.FindAsync(pool, name, cancellationToken).NoContext();
            ObjectOperation assertSameLayout = StripeLayout.AddLayoutAssertion(new ObjectOperation(), layout);
            ObjectOperation remove = assertSameLayout.Remove();

            // A striped object also gets an intent: a durable record which ensures that its other stripe units are
            // removed, even if this client dies.
            List<StripeIntent> intents = [];
            if (layout is not null)
            {
                StripeIntent removal = await StripeIntent
                    .BeginRemovalAsync(pool, name, layout, cancellationToken)
                    .NoContext();
                intents.Add(removal);
            }

            bool isRemoved;
            try
            {
                isRemoved = await StripeIntent
                    .TryCommitAsync(pool, name, remove, intents, cancellationToken)
                    .NoContext();
            }
            finally
            {
                // Ending the intent removes the stripe units that no layout refers to any longer.
                await Task.WhenAll(intents.Select(intent => intent.EndAsync(cancellationToken))).NoContext();
            }

            if (isRemoved)
            {
                return;
            }

            // StatAsync is called only to throw if the object does not exist. Otherwise it was replaced, or the OSD got
            // the removal after the deadline that TryCommitAsync sets, and the removal is retried.
            await StatAsync(cancellationToken).NoContext();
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
            // The object did not exist at the snapshot, so restoring it means removing it.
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

    /// <summary>Reads the stat and the xattrs of the first underlying object, for <see cref="Describe"/>.</summary>
    private Task<OperationResult> ReadMetadataAsync(CancellationToken cancellationToken) =>
        pool.OperateAsync(name, new ObjectOperation().Stat().GetXattrs(), cancellationToken);

    /// <summary>
    /// Writes, appends or truncates in place after this instance's earlier edits have completed, and returns the
    /// object's new size.
    /// </summary>
    /// <param name="offset">Where to write the data, or null for an append or a truncation.</param>
    /// <param name="size">The new size for a truncation. Otherwise null.</param>
    private async Task<long> EditAsync(
        long? offset,
        ReadOnlyMemory<byte> data,
        long? size,
        CancellationToken cancellationToken
    )
    {
        ValidateName();
        await _editLock.WaitAsync(cancellationToken).NoContext();
        try
        {
            // The configured size limit for an unstriped (plain) object must be between one stripe unit and the most
            // that one operation can write.
            int plainBytesMax = Math.Clamp(PlainBytesMax, ObjectSize, PlainBytesLimit);
            StripedEditor editor = new(pool, name, plainBytesMax)
            {
                Offset = offset,
                Data = data,
                Size = size,
            };
            return await editor.RunAsync(cancellationToken).NoContext();
        }
        finally
        {
            _editLock.Release();
        }
    }

    /// <summary>
    /// Throws if the name or namespace leaves no room for the longer ones under which a large object's pieces are
    /// stored. Small objects have no such pieces, but get the same limit, so that a name is valid for any size.
    /// </summary>
    private void ValidateName()
    {
        int maxNameBytes = ObjectLimits.MaxNameBytes - StripeLayout.UnitSuffixBytes;
        int nameBytes = Encoding.UTF8.GetByteCount(name);
        if (nameBytes > maxNameBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                $"the object name is {nameBytes} bytes long; the maximum is {maxNameBytes}"
            );
        }

        if (Encoding.UTF8.GetByteCount(_stripes.Namespace) > ObjectLimits.MaxNamespaceBytes)
        {
            throw new CairnException(
                CairnStatus.NameTooLong,
                "the namespace is too long for striped objects: the namespace of their underlying objects, "
                    + $"'{_stripes.Namespace}', must not exceed {ObjectLimits.MaxNamespaceBytes} bytes"
            );
        }
    }

    private void ValidateFirstUnit(OperationResult head, StripeLayout layout)
    {
        long actualLength = head.Steps[StatStep].Info!.Value.Size;
        long expectedLength = layout.GetUnitLength(0);
        if (actualLength != expectedLength)
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"the first stripe unit of '{name}' is {actualLength} bytes long instead of {expectedLength}; "
                    + "a client has modified it as if it were a plain object"
            );
        }
    }

    /// <summary>Derives the metadata of the entire object from that of its first underlying object.</summary>
    /// <param name="head">The result of an operation that starts with a stat and a read of all xattrs.</param>
    /// <param name="layout">The layout, or null for a plain object.</param>
    internal static StripedInfo Describe(string name, OperationResult head, out StripeLayout? layout)
    {
        Dictionary<string, byte[]> xattrs = ObjectSubmitter.CopyToDictionary(head.Steps[XattrsStep].Entries);

        // The layout is stored as an xattr, but it is not one of the application's.
        xattrs.Remove(StripeLayout.Xattr, out byte[]? encodedLayout);
        layout = encodedLayout is null ? null : StripeLayout.Decode(encodedLayout, name);

        ObjectInfo first = head.Steps[StatStep].Info!.Value;
        long size = layout?.Size ?? first.Size;
        int objectCount = 1 + (layout?.ExtraUnitCount ?? 0);
        return new StripedInfo(size, first.Modified, first.Version, objectCount, xattrs);
    }
}
