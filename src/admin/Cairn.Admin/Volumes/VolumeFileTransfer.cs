using System.Globalization;
using Cairn.Client;
using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Monitor.State.Operations;
using Cairn.Transfer;
using Cairn.Volumes;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Admin.Volumes;

/// <summary>
/// Imports and exports volumes as operations, whose records have all that is needed to repeat them on this host.
/// </summary>
internal sealed class VolumeFileTransfer(MonitorConnection monitors)
{
    private const string SizeOption = "size";
    private const string ObjectSizeOption = "object-size";
    private const string RawOption = "raw";

    /// <summary>Within this time, the monitors notice that the process of an earlier export has been killed.</summary>
    private static readonly TimeSpan InUseTimeout = TimeSpan.FromMilliseconds(2 * OperationTracker.RunnerTimeoutMs);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    private readonly VolumeAdmin _volumes = new(monitors);

    /// <inheritdoc cref="VolumeAdmin.ImportAsync"/>
    public async Task<VolumeInfo> ImportAsync(
        VolumePath path,
        Stream input,
        VolumeImportOptions options,
        TransferCounter count,
        CancellationToken token
    )
    {
        OperationRequest origin = DescribeImport(input);
        origin.AddOption(ObjectSizeOption, $"{options.ObjectSize}");
        origin.AddOption(RawOption, $"{options.SkipFormatCheck}");
        if (options.Size is not null)
        {
            origin.AddOption(SizeOption, $"{options.Size}");
        }
        else if (input is FileStream disk)
        {
            options = options with { Size = ExportFileStream.GetDiskSize(disk) };
        }

        bool hasLength = input is { CanSeek: true, Length: > 0 };
        count.TotalBytes = hasLength ? input.Length : options.Size;

        VolumePool pool = await _volumes.OpenPoolAsync(path.Pool, token);
        VolumeImporter importer = new(pool) { Origin = origin };
        return await importer.ImportImageAsync(path.Name, input, options, count.CountData(), token);
    }

    /// <inheritdoc cref="VolumeAdmin.ImportDiffAsync"/>
    public async Task<DiffImportResult> ImportDiffAsync(
        VolumePath path,
        Stream input,
        bool force,
        TransferCounter count,
        CancellationToken token
    )
    {
        OperationRequest origin = DescribeImport(input);
        VolumePool pool = await _volumes.OpenPoolAsync(path.Pool, token);
        VolumeImporter importer = new(pool) { Origin = origin };
        return await importer.ImportDiffAsync(path.Name, input, force, count.CountData(), token);
    }

    /// <returns>Whether an existing file was replaced.</returns>
    public async Task<bool> ExportAsync(VolumeExport export, TransferCounter count, CancellationToken token)
    {
        OperationRequest request = Describe(export);
        VolumePool pool = await _volumes.OpenPoolAsync(export.Volume.PoolId, token);
        await using OperationRun run = await StartExportAsync(pool.Catalog.Operations, request, token);
        run.ClassifyError = ClassifyExportError;

        // The size of a diff is not known in advance.
        count.TotalBytes = export.IsDiff ? null : export.Volume.Size;
        OperationProgress progress = new(run, export.IsDiff ? count.CountData() : count.CountImage());
        VolumeExporter exporter = new(pool) { Run = run };
        string? snapshot = export.Volume.SnapshotId == 0 ? null : $"{export.Volume.SnapshotId}";

        bool replaced = false;
        await run.RunAsync(OpenAndWriteAsync, token);
        return replaced;

        async Task OpenAndWriteAsync(CancellationToken stopping)
        {
            if (export.Stream is not null)
            {
                await WriteAsync(export.Stream, stopping);
                return;
            }

            await using ExportFileStream file = ExportFileStream.Open(export.Path, size: count.TotalBytes ?? 0);
            await WriteAsync(file, stopping);
            replaced = file.Commit();
        }

        Task WriteAsync(Stream output, CancellationToken stopping) =>
            export.IsDiff
                ? exporter.ExportDiffAsync(export.Volume, output, export.Since, snapshot, progress, stopping)
                : exporter.ExportImageAsync(export.Volume, output, snapshot, progress, stopping);
    }

    /// <summary>Repeats an import or an export from its start, without disconnecting anybody from the volume.</summary>
    /// <param name="file">The file that the user has named. The request's own path must never be opened.</param>
    public async Task RepeatAsync(OperationRequest request, string file, TransferCounter count, CancellationToken token)
    {
        VolumeInfo volume = await FindAsync(request.Volume, token);
        if (request.Kind == OperationKind.Export)
        {
            string? since = request.FindOption(OperationRequest.SinceOption);
            VolumeExport export = new(volume, file, Stream: null, request.IsDiff, since);
            await ExportAsync(export, count, token);
            return;
        }

        VolumePath path = new(volume.Pool, volume.Name);
        await using Stream input = FileTransfer.OpenSource(file);
        if (request.Kind == OperationKind.ImportDiff)
        {
            await ImportDiffAsync(path, input, force: false, count, token);
        }
        else
        {
            await ImportAsync(path, input, ReadImportOptions(request), count, token);
        }
    }

    private static VolumeImportOptions ReadImportOptions(OperationRequest request)
    {
        string? size = request.FindOption(SizeOption);
        return new VolumeImportOptions
        {
            Size = size is null ? null : long.Parse(size, CultureInfo.InvariantCulture),
            ObjectSize = int.Parse(request.FindOption(ObjectSizeOption) ?? "0", CultureInfo.InvariantCulture),
            SkipFormatCheck = request.FindOption(RawOption) == bool.TrueString,
        };
    }

    private static OperationRequest DescribeImport(Stream input)
    {
        OperationRequest request = new();

        // A stream that was made from a descriptor has no path as its name.
        if (input is FileStream { CanSeek: true, Position: 0 } file && Path.IsPathRooted(file.Name))
        {
            request.File = GetLastingPath(file.Name);
        }

        return request;
    }

    private static OperationRequest Describe(VolumeExport export)
    {
        VolumeInfo volume = export.Volume;
        string file = export.Stream is null ? GetLastingPath(export.Path) : "";
        OperationRequest request = new()
        {
            Kind = OperationKind.Export,
            Volume = new OperationVolume
            {
                Pool = volume.PoolId,
                Id = volume.Id,
                Snapshot = (ulong)volume.SnapshotId,
            },
            File = file,
            Key = file == "" ? "" : $"{Environment.MachineName}:{file}",
            Expendable = file == "",
        };
        request.AddOption(OperationRequest.DiffOption, $"{export.IsDiff}");
        if (export.Since is not null)
        {
            request.AddOption(OperationRequest.SinceOption, export.Since);
        }

        return request;
    }

    /// <summary>
    /// Returns the absolute path of a regular file, which need not exist, or of a block device. The result is empty for
    /// anything that another process could not open again, such as a pipe or /dev/fd/3.
    /// </summary>
    public static string GetLastingPath(string path)
    {
        if (path.Length == 0 || Path.EndsInDirectorySeparator(path))
        {
            return "";
        }

        bool holdsData = FileModeInfo.FromPath(path) is null or { IsRegularFile: true } or { IsBlockDevice: true };
        if (!holdsData || KernelPath.FollowLinks(path) is null)
        {
            return "";
        }

        // Links are kept, because one in /dev/disk still names the same device after a reboot.
        return Path.GetFullPath(KernelPath.ResolveParents(path));
    }

    /// <summary>A refusal, or an error of the local file, concerns only the caller, who receives it.</summary>
    private static OperationPhase ClassifyExportError(Exception error) =>
        error switch
        {
            VolumeException or AdminException => OperationPhase.Aborted,
            CairnException { Status: CairnStatus.PermissionDenied } => OperationPhase.Aborted,
            CairnException => RunningJob.ClassifyError(error),
            IOException or UnauthorizedAccessException => OperationPhase.Aborted,
            _ => OperationPhase.Failed,
        };

    private async Task<VolumeInfo> FindAsync(OperationVolume named, CancellationToken token)
    {
        CairnClient client = await monitors.GetClientAsync(token);
        (VolumePool pool, VolumeInfo volume) = await VolumePool.FindAsync(client, named.Pool, named.Id, token);
        if (named.Snapshot == 0)
        {
            return volume;
        }

        VolumeSnapshot snapshot = await pool.Snapshots.GetAsync(volume, $"{named.Snapshot}", token);
        return snapshot.Volume;
    }

    private async Task<OperationRun> StartExportAsync(
        OperationChannel channel,
        OperationRequest request,
        CancellationToken token
    )
    {
        long started = monitors.Time.GetTimestamp();
        bool hasNotified = false;
        while (monitors.Time.GetElapsedTime(started) < InUseTimeout)
        {
            try
            {
                return await channel.StartAsync(request, token);
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.InUse)
            {
                if (!hasNotified)
                {
                    monitors.Notify($"waiting for an earlier export to {request.File} to stop");
                    hasNotified = true;
                }
            }

            await Task.Delay(RetryDelay, monitors.Time, token);
        }

        return await channel.StartAsync(request, token);
    }
}

/// <summary>What an export reads and writes. See <see cref="VolumeAdmin.ExportAsync"/>.</summary>
/// <param name="Volume">The volume, or one of its snapshots.</param>
internal sealed record VolumeExport(VolumeInfo Volume, string Path, Stream? Stream, bool IsDiff, string? Since);
