using Cairn.Maps.Volumes;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes;

/// <summary>
/// Exports and imports the volumes of a pool, as raw images or as diffs in Ceph's "rbd diff v1" format. Thread-safe.
/// </summary>
/// <remarks>
/// Streams are used sequentially from their current position, and are left open. If an import fails because the input
/// is invalid, its changes are rolled back. If an import is canceled or its process is killed,
/// <see cref="VolumeInfo.Operation"/> reports it as unfinished, and the volume cannot be opened until the import is
/// repeated.
/// </remarks>
public sealed class VolumeTransfer
{
    private readonly VolumePool _pool;
    private readonly VolumeExporter _exporter;
    private readonly VolumeImporter _importer;

    internal VolumeTransfer(VolumePool pool)
    {
        _pool = pool;
        _exporter = new VolumeExporter(pool);
        _importer = new VolumeImporter(pool);
    }

    /// <summary>
    /// Exports a point-in-time copy of a volume as a raw image, even while the volume is being written to.
    /// </summary>
    /// <param name="output">
    /// The destination. If it is seekable and positioned at its end, holes are skipped instead of written.
    /// </param>
    /// <param name="snapshot">The snapshot to export, or null for the current content.</param>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public Task ExportAsync(
        VolumeReference volume,
        Stream output,
        string? snapshot = null,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => _exporter.ExportImageAsync(volume, output, snapshot, progress, cancellationToken);

    /// <summary>
    /// Exports the changes between two points in time as a diff. If the end snapshot is a scheduled snapshot, it does
    /// not expire until it has been used as the base of a later diff.
    /// </summary>
    /// <param name="from">The base snapshot, or null for a full diff, which contains all data.</param>
    /// <param name="to">The end snapshot, or null for the current content.</param>
    /// <inheritdoc cref="ExportAsync" path="/exception"/>
    public Task ExportDiffAsync(
        VolumeReference volume,
        Stream output,
        string? from = null,
        string? to = null,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => _exporter.ExportDiffAsync(volume, output, from, to, progress, cancellationToken);

    /// <summary>Creates a volume from a raw image. An interrupted import of the same name is replaced.</summary>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeException">
    /// The input is empty, too short, too long, or in another known format.
    /// </exception>
    public Task<VolumeInfo> ImportAsync(
        string name,
        Stream input,
        VolumeImportOptions? options = null,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => _importer.ImportImageAsync(name, input, options ?? new VolumeImportOptions(), progress, cancellationToken);

    /// <summary>
    /// Creates a volume as a copy of an open snapshot, which may be in another pool or cluster. Holes stay holes.
    /// If the same client has opened the snapshot, the cluster continues a copy that is interrupted.
    /// </summary>
    /// <param name="source">A snapshot, such as the result of <see cref="VolumeSnapshots.OpenTemporaryAsync"/>.</param>
    /// <exception cref="VolumeExistsException">
    /// A volume with this name already exists, and is not an interrupted import.
    /// </exception>
    public async Task<VolumeInfo> CopyAsync(
        string name,
        Volume source,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        bool canClusterReadSource = source.Handle?.Catalog == _pool.Catalog && source.Info.SnapshotId != 0;
        if (!canClusterReadSource)
        {
            ExtentSource data = SnapshotSource.InBatches(source, since: null);
            return await _importer
                .ImportAsync(name, data, source.Info.ObjectSize, progress, cancellationToken)
                .NoContext();
        }

        BegunOperation copy = await _pool.Operations.BeginCopyAsync(name, source, cancellationToken).NoContext();
        VolumeReply reply = await copy.RunAsync(progress, cancellationToken).NoContext();
        return _pool.ToInfo(reply);
    }

    /// <summary>
    /// Applies a diff to a volume whose content equals the diff's base snapshot, and creates the diff's end snapshot. A
    /// full diff creates the volume, or fills an empty one. An interrupted import of a diff is undone first.
    /// </summary>
    /// <param name="force">Whether to apply it even if the volume is open.</param>
    /// <exception cref="VolumeExistsException">The volume already has the diff's end snapshot.</exception>
    /// <exception cref="VolumeException">
    /// The volume is open or does not match the base, or the input is truncated or corrupt.
    /// </exception>
    public Task<DiffImportResult> ImportDiffAsync(
        string name,
        Stream input,
        bool force = false,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => _importer.ImportDiffAsync(name, input, force, progress, cancellationToken);
}

/// <summary>Options for the import of a raw image.</summary>
public sealed record VolumeImportOptions
{
    /// <summary>
    /// The size of the volume in bytes, by default the length of the input. It is required for an input that is not
    /// seekable, which must then have exactly this length.
    /// </summary>
    public long? Size { get; init; }

    /// <summary>See <see cref="VolumeInfo.ObjectSize"/>. 0 selects 4 MiB.</summary>
    public int ObjectSize { get; init; }

    /// <summary>
    /// Whether to accept input that appears to be in another format, such as qcow2. A raw image can begin with the
    /// signature of such a format if a guest wrote one to its disk.
    /// </summary>
    public bool SkipFormatCheck { get; init; }

    /// <summary>Whether to replace an unfinished import of the same name even if it is still running.</summary>
    public bool Force { get; init; }
}

/// <summary>Options for <see cref="VolumePool.MoveAsync"/>.</summary>
public sealed record VolumeMoveOptions
{
    /// <summary>The name in the new pool. By default it stays the same.</summary>
    public string? NewName { get; init; }

    /// <summary>Whether to proceed even if clients that do not have the volume open would lose access to it.</summary>
    public bool Force { get; init; }

    /// <summary>
    /// How long to wait after the first round. The cluster notices an exceeded quota only after its next statistics,
    /// and the volume's clients would block if the move completed before that.
    /// </summary>
    public TimeSpan QuotaDelay { get; init; }

    /// <summary>Receives the progress. Each snapshot and each round is a pass over the volume.</summary>
    public IProgress<CopyProgress>? Progress { get; init; }

    /// <summary>Receives a sentence whenever the move has to wait, or slows down the volume's clients.</summary>
    public IProgress<string>? Notices { get; init; }
}

/// <summary>The result of the import of a diff.</summary>
/// <param name="Volume">The volume afterward.</param>
/// <param name="Snapshot">The name of the snapshot that was created, or null if the diff has no end snapshot.</param>
/// <param name="MappedNames">
/// The snapshot names in the diff that Cairn does not allow, each with the name that it uses instead.
/// </param>
public sealed record DiffImportResult(
    VolumeInfo Volume,
    string? Snapshot,
    IReadOnlyDictionary<string, string> MappedNames
);
