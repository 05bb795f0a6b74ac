using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Imports images and diffs. Each import is a job, so no other client can open the volume until it completes.
/// </summary>
internal sealed class VolumeImporter(VolumePool pool)
{
    public async Task<VolumeInfo> ImportImageAsync(
        string name,
        Stream input,
        VolumeImportOptions options,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        RawImageReader reader = await RawImageReader.OpenAsync(input, options, cancellationToken).NoContext();
        VolumeCommand create = CreateCommand(reader.Size, options.ObjectSize, newSnapshot: null, options.Force);
        return await RunAsync(
                await pool.BeginJobAsync(name, create, cancellationToken).NoContext(),
                job =>
                    ApplyAsync(
                        job.Volume,
                        reader.ReadRecordsAsync(progress, cancellationToken),
                        progress: null,
                        cancellationToken
                    ),
                cancellationToken
            )
            .NoContext();
    }

    public async Task<VolumeInfo> ImportExtentsAsync(
        string name,
        long size,
        IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> extents,
        int objectSize,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    ) =>
        await RunAsync(
                await pool.BeginJobAsync(
                        name,
                        CreateCommand(size, objectSize, newSnapshot: null, force: false),
                        cancellationToken
                    )
                    .NoContext(),
                job =>
                    ApplyAsync(
                        job.Volume,
                        extents.Select(static e => new DiffRecord(e.Offset, e.Data.Length, e.Data)),
                        progress,
                        cancellationToken
                    ),
                cancellationToken
            )
            .NoContext();

    public async Task<VolumeInfo> CopyAsync(
        string name,
        Volume source,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        VolumeCommand create = CreateCommand(source.Size, source.Info.ObjectSize, newSnapshot: null, force: false);
        return await RunAsync(
                await pool.BeginJobAsync(name, create, cancellationToken).NoContext(),
                job => new VolumeCopier(progress).CopyAsync(source, null, job.Volume, cancellationToken),
                cancellationToken
            )
            .NoContext();
    }

    public async Task<DiffImportResult> ImportDiffAsync(
        string name,
        Stream input,
        bool force,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    )
    {
        RbdDiffReader reader = new(input);
        DiffHeader original = await reader.ReadHeaderAsync(cancellationToken).NoContext();
        DiffHeader header = original with { From = RbdDiff.MapName(original.From), To = RbdDiff.MapName(original.To) };
        VolumeInfo result = await RunAsync(
                await BeginDiffAsync(name, header, force, cancellationToken).NoContext(),
                async job =>
                {
                    if (job.Job.Kind == VolumeJobKind.ImportDiff)
                    {
                        Volume before = job.Volume.AtSnapshot((long)job.Job.UndoSnapshot);
                        await VerifyBaseAsync(before, job.Volume.Info, header.From, job.Job.Snapshot, cancellationToken)
                            .NoContext();
                    }

                    await ApplyAsync(
                            job.Volume,
                            reader.ReadRecordsAsync(cancellationToken),
                            progress,
                            cancellationToken
                        )
                        .NoContext();

                    // Completing the job shrinks the volume. The truncated data must not reappear if the volume grows
                    // later.
                    await job
                        .Volume.WriteZeroesAsync(header.Size, job.Volume.Size - header.Size, false, cancellationToken)
                        .NoContext();
                },
                cancellationToken
            )
            .NoContext();
        return new DiffImportResult(
            result,
            header.To,
            new[] { original.From, original.To }
                .OfType<string>()
                .Distinct()
                .Where(static n => RbdDiff.MapName(n) != n)
                .ToDictionary(static n => n, static n => RbdDiff.MapName(n))
        );
    }

    /// <summary>Undoes the import of a diff, if one is unfinished or its undoing is.</summary>
    public async Task UndoInterruptedAsync(VolumeRecord volume, bool force, CancellationToken cancellationToken)
    {
        if (
            volume.Job is { } job
            && (
                job.Kind == VolumeJobKind.ImportDiff
                || (job.Kind == VolumeJobKind.Restore && job.Snapshot == job.UndoSnapshot)
            )
        )
        {
            try
            {
                await pool
                    .Snapshots.RestoreAsync(VolumeInfo.From(pool.Context, volume), "", force, null, cancellationToken)
                    .NoContext();
            }
            catch (VolumeNotFoundException error) when (error.Reason == ErrorCode.SnapshotNotFound)
            {
                // The job was still running, and has completed in the meantime.
            }
        }
    }

    public static VolumeCommand CreateCommand(long size, int objectSize, string? newSnapshot, bool force) =>
        new()
        {
            Force = force,
            Create = new VolumeCreate
            {
                Size = (ulong)size,
                ObjectSize = (uint)objectSize,
                Import = new VolumeBeginJob { Kind = VolumeJobKind.Import, NewSnapshot = newSnapshot ?? "" },
            },
        };

    /// <summary>The volume applies overlapping writes in the order of the calls, so later records win.</summary>
    private static Task ApplyAsync(
        Volume volume,
        IAsyncEnumerable<DiffRecord> records,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    ) =>
        Concurrency.ForEachAsync(
            records,
            TransferChunks.InFlight,
            async record =>
            {
                await (
                    record.Data is { } data
                        ? volume.WriteAsync(record.Offset, data, cancellationToken)
                        : volume.WriteZeroesAsync(record.Offset, record.Length, allocate: false, cancellationToken)
                ).NoContext();
                progress?.Report(record.Data?.Length ?? 0);
            },
            cancellationToken
        );

    /// <summary>
    /// Compares data, because a range that has been restored counts as changed although it is identical.
    /// </summary>
    public static async Task VerifyBaseAsync(
        Volume current,
        VolumeInfo volume,
        string? from,
        ulong fromId,
        CancellationToken cancellationToken
    )
    {
        Volume? baseline = from is null ? null : current.AtSnapshot((long)fromId);
        string? label =
            from?.StartsWith(DiffSnapshotNames.Prefix, StringComparison.Ordinal) == true ? $"{fromId}" : from;
        VolumeException CreateMismatch() =>
            new(
                ErrorCode.DiffMismatch,
                from is null
                    ? $"cannot import a full diff into volume {volume}: it already contains data; specify a new volume"
                    : $"volume {volume} has changed since the diff's base snapshot '{from}'; "
                        + $"run 'cairn volume restore {volume}@{label}' to discard those changes"
            );
        if (baseline is not null && baseline.Size != current.Size)
        {
            throw CreateMismatch();
        }

        await Concurrency
            .ForEachAsync(
                TransferChunks.SplitAsync(
                    current.MapChangesAsync(baseline?.Info.SnapshotId, 0, current.Size, cancellationToken)
                ),
                TransferChunks.InFlight,
                async changed =>
                {
                    for (long at = 0; at < changed.Length; at += TransferChunks.MaxBytes)
                    {
                        VolumeExtent chunk = new(
                            changed.Offset + at,
                            Math.Min(TransferChunks.MaxBytes, changed.Length - at),
                            IsData: true
                        );
                        byte[] before = await TransferChunks
                            .ReadAsync(baseline ?? throw CreateMismatch(), chunk, cancellationToken)
                            .NoContext();
                        byte[] now = await TransferChunks.ReadAsync(current, chunk, cancellationToken).NoContext();
                        if (!before.AsSpan().SequenceEqual(now))
                        {
                            throw CreateMismatch();
                        }
                    }
                },
                cancellationToken
            )
            .NoContext();
    }

    /// <summary>Whether the input is at fault, so that repeating the import would not help.</summary>
    private static bool IsBadInput(Exception error) =>
        error
            is (IOException and not CairnException)
                or VolumeException
                {
                    Reason: ErrorCode.FileTruncated
                        or ErrorCode.FileCorrupt
                        or ErrorCode.InvalidArgument
                        or ErrorCode.DiffMismatch
                        or ErrorCode.VolumeSplitBrain
                        or ErrorCode.ConcurrentChange,
                };

    private async Task<RunningJob> BeginDiffAsync(
        string name,
        DiffHeader header,
        bool force,
        CancellationToken cancellationToken
    )
    {
        VolumeDescription? found = null;
        try
        {
            found = VolumePool.GetDescription(
                await pool.SendAsync(
                        name,
                        new() { Describe = new VolumeDescribe { Snapshots = true } },
                        cancellationToken
                    )
                    .NoContext()
            );
        }
        catch (VolumeNotFoundException) when (header.From is null)
        {
            // A full diff creates the volume.
        }

        if (found is null || (header.From is null && found.Record.Job?.Kind == VolumeJobKind.Import))
        {
            return await pool.BeginJobAsync(name, CreateCommand(header.Size, 0, header.To, force), cancellationToken)
                .NoContext();
        }

        VolumeInfo volume = VolumeInfo.From(pool.Context, found.Record);
        if (header.To is not null && DiffSnapshotNames.Find(found, header.To) is not null)
        {
            throw new VolumeExistsException(
                $"this diff has already been applied: volume {volume} has a snapshot '{header.To}'",
                ErrorCode.SnapshotExists
            );
        }

        ulong fromId = 0;
        if (header.From is not null)
        {
            fromId = DiffSnapshotNames.Find(found, header.From)?.Id
                ?? throw new VolumeException(
                    ErrorCode.DiffMismatch,
                    $"the diff is based on snapshot '{header.From}', which volume {volume} does not have; import the earlier diffs first, "
                        + "starting with a full diff from 'cairn volume export-diff'"
                );
        }

        await UndoInterruptedAsync(found.Record, force, cancellationToken).NoContext();
        if (force && found is { Record.Job: null, Handles.Count: > 0 })
        {
            // The job would disconnect the volume's users before it could find out that the diff does not apply.
            Volume current = await pool.Snapshots.OpenTemporaryAsync(volume, cancellationToken).NoContext();
            await using (current.NoContext())
            {
                await VerifyBaseAsync(current, volume, header.From, fromId, cancellationToken).NoContext();
            }
        }

        string from = fromId == 0 ? "" : $"{fromId}";
        VolumeBeginJob begin = new()
        {
            Kind = VolumeJobKind.ImportDiff,
            Size = (ulong)header.Size,
            NewSnapshot = header.To ?? "",
        };
        return await pool.BeginJobAsync(
                volume,
                new()
                {
                    BeginJob = begin,
                    Snapshot = from,
                    Force = force,
                },
                cancellationToken
            )
            .NoContext();
    }

    /// <summary>Performs and completes a job, or undoes it if the input turns out to be bad.</summary>
    public async Task<VolumeInfo> RunAsync(
        RunningJob job,
        Func<RunningJob, Task> work,
        CancellationToken cancellationToken
    )
    {
        bool isApplied = false;
        try
        {
            await using (job.NoContext())
            {
                try
                {
                    await work(job).NoContext();
                }
                catch (Exception error) when (IsBadInput(error))
                {
                    // If the job has been superseded while its input stalled, an undo would affect another process's
                    // job.
                    await job.Volume.RefreshAsync().NoContext();
                    throw;
                }

                isApplied = true;
                return pool.ToInfo(await job.FinishAsync(cancellationToken).NoContext());
            }
        }
        catch (Exception error) when (!isApplied && IsBadInput(error))
        {
            try
            {
                await (
                    job.Job.Kind == VolumeJobKind.Import
                        ? pool.RemoveAsync(job.Volume.Info, cancellationToken: cancellationToken)
                        : pool.Snapshots.RestoreAsync(job.Volume.Info, "", cancellationToken: cancellationToken)
                ).NoContext();
            }
            catch (CairnException undoError)
            {
                throw new VolumeException(
                    (error as VolumeException)?.Reason ?? ErrorCode.IoError,
                    $"{error.Message}. The import could not be undone: {undoError.Message}",
                    error
                );
            }

            throw;
        }
    }
}
