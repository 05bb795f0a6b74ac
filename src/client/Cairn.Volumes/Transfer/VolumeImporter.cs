using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Imports images and diffs. Each import is a job, so no other client can open the volume until it completes.
/// </summary>
/// <remarks>
/// If the input turns out to be bad, the import is undone: a new volume is removed, and an existing one is restored
/// from the job's undo snapshot. After any other failure or a crash, the job stays unfinished, so the partial content
/// cannot be opened until the import is repeated or undone.
/// </remarks>
internal sealed class VolumeImporter(VolumePool pool)
{
    /// <summary>What the import's operation records about its input, or null.</summary>
    public OperationRequest? Origin { get; init; }

    public async Task<VolumeInfo> ImportImageAsync(
        string name,
        Stream input,
        VolumeImportOptions options,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        RawImageReader reader = await RawImageReader.OpenAsync(input, options, cancellationToken).NoContext();
        VolumeCommand create = CreateCommand(reader.Size, options.ObjectSize, newSnapshot: null, options.Force);
        create.Operation = Origin;
        RunningJob job = await pool.BeginJobAsync(name, create, cancellationToken).NoContext();
        return await RunAsync(job, WriteImageAsync, cancellationToken).NoContext();

        Task WriteImageAsync(CancellationToken stopping)
        {
            ExtentSource image = CreateSource(job.Volume.Size, reader.ReadRecordsAsync);
            VolumeSink sink = new(job.Volume) { OmitsZeros = true };
            return new CopyEngine(new OperationProgress(job.Run, progress)).RunAsync(image, sink, stopping);
        }
    }

    /// <summary>Creates a volume with the content of a source.</summary>
    public async Task<VolumeInfo> ImportAsync(
        string name,
        ExtentSource source,
        int objectSize,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        VolumeCommand create = CreateCommand(source.Size, objectSize, newSnapshot: null, force: false);
        RunningJob job = await pool.BeginJobAsync(name, create, cancellationToken).NoContext();
        return await RunAsync(job, CopyContentAsync, cancellationToken).NoContext();

        Task CopyContentAsync(CancellationToken stopping)
        {
            CopyEngine engine = new(new OperationProgress(job.Run, progress));
            return engine.RunAsync(source, new VolumeSink(job.Volume), stopping);
        }
    }

    /// <summary>Applies a diff to the volume with this name, or creates that volume from a full diff.</summary>
    /// <param name="force">Whether to import even if the volume is open, which disconnects its users.</param>
    public async Task<DiffImportResult> ImportDiffAsync(
        string name,
        Stream input,
        bool force,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        RbdDiffReader reader = new(input);
        DiffHeader original = await reader.ReadHeaderAsync(cancellationToken).NoContext();

        // A diff from another system may have snapshot names that are not allowed here.
        DiffHeader header = original with { From = RbdDiff.MapName(original.From), To = RbdDiff.MapName(original.To) };
        RunningJob job = await BeginDiffAsync(name, header, force, cancellationToken).NoContext();
        VolumeInfo result = await RunAsync(job, ApplyDiff, cancellationToken).NoContext();
        return new DiffImportResult(result, header.To, GetRenamedSnapshots(original));

        Task ApplyDiff(CancellationToken stopping) =>
            ApplyDiffAsync(job, reader, header, new OperationProgress(job.Run, progress), stopping);
    }

    /// <summary>Undoes an unfinished import of a diff, or completes such an undo if it was interrupted.</summary>
    public async Task UndoInterruptedAsync(VolumeRecord volume, bool force, CancellationToken cancellationToken)
    {
        VolumeJob? job = volume.Job;
        if (job is null)
        {
            return;
        }

        // An import of a diff keeps the volume's earlier content in a snapshot (UndoSnapshot). An undo is a restore job
        // whose target (Snapshot) is that snapshot.
        bool isUndo = job.Kind == VolumeJobKind.Restore && job.Snapshot == job.UndoSnapshot;
        if (job.Kind != VolumeJobKind.ImportDiff && !isUndo)
        {
            return;
        }

        try
        {
            await UndoJobAsync(VolumeInfo.From(pool.Context, volume), force, cancellationToken).NoContext();
        }
        catch (VolumeNotFoundException error) when (error.Reason == ErrorCode.SnapshotNotFound)
        {
            // The job was still running and has completed in the meantime, so there is nothing left to undo.
        }
    }

    /// <summary>Returns the command that creates a volume and begins an import into it.</summary>
    /// <param name="newSnapshot">The snapshot to create when the import completes, or null for none.</param>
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

    /// <summary>
    /// Returns the snapshot names of a diff that <see cref="RbdDiff.MapName"/> changes, with their new names.
    /// </summary>
    private static Dictionary<string, string> GetRenamedSnapshots(DiffHeader original)
    {
        Dictionary<string, string> renamed = [];
        string?[] names = [original.From, original.To];
        foreach (string name in names.OfType<string>())
        {
            string mapped = RbdDiff.MapName(name);
            if (mapped != name)
            {
                renamed[name] = mapped;
            }
        }

        return renamed;
    }

    /// <summary>Returns a source with a batch for each record that is read from a stream.</summary>
    private static ExtentSource CreateSource(
        long size,
        Func<CancellationToken, IAsyncEnumerable<DiffRecord>> readRecords
    )
    {
        return new ExtentSource(size, ExtentSource.StreamWindow, ListBatchesAsync);

        async IAsyncEnumerable<ExtentBatch> ListBatchesAsync([EnumeratorCancellation] CancellationToken token)
        {
            await foreach (DiffRecord record in readRecords(token).NoContext())
            {
                yield return ExtentBatch.FromRecord(record);
            }
        }
    }

    /// <summary>Writes the records of a diff to the volume of an import job.</summary>
    private static async Task ApplyDiffAsync(
        RunningJob import,
        RbdDiffReader reader,
        DiffHeader header,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        Volume volume = import.Volume;

        // An existing volume must equal the diff's base, whose name is header.From and whose ID is Job.Snapshot. The
        // base is compared with UndoSnapshot, which holds the volume's content from before the job.
        if (import.Job.Kind == VolumeJobKind.ImportDiff)
        {
            Volume before = volume.AtSnapshot((long)import.Job.UndoSnapshot);
            await VerifyBaseAsync(before, volume.Info, header.From, import.Job.Snapshot, cancellationToken).NoContext();
        }

        // The format allows records in any order, and a later one wins where they overlap.
        ExtentSource records = CreateSource(header.Size, reader.ReadRecordsAsync) with { IsAscending = false };
        await new CopyEngine(progress).RunAsync(records, new VolumeSink(volume), cancellationToken).NoContext();
    }

    /// <summary>
    /// Throws unless a volume equals the base snapshot of a diff. It compares the data, because a range that has been
    /// restored counts as changed although it is identical.
    /// </summary>
    /// <param name="current">The content to check.</param>
    /// <param name="volume">The volume, for error messages.</param>
    /// <param name="from">The name of the base snapshot, or null for a full diff, which needs an empty volume.</param>
    /// <param name="fromId">The ID of the base snapshot.</param>
    public static async Task VerifyBaseAsync(
        Volume current,
        VolumeInfo volume,
        string? from,
        ulong fromId,
        CancellationToken cancellationToken
    )
    {
        Volume? baseline = from is null ? null : current.AtSnapshot((long)fromId);
        if (baseline is not null && baseline.Size != current.Size)
        {
            throw CreateMismatchError(volume, from, fromId);
        }

        ExtentSource changes = SnapshotSource.ByExtent(current, since: baseline?.Info.SnapshotId);
        BaseComparer comparer = new(baseline, () => CreateMismatchError(volume, from, fromId));
        await new CopyEngine().RunAsync(changes, comparer, cancellationToken).NoContext();
    }

    private static VolumeException CreateMismatchError(VolumeInfo volume, string? from, ulong fromId)
    {
        if (from is null)
        {
            return new VolumeException(
                ErrorCode.DiffMismatch,
                $"cannot import a full diff into volume {volume}: it already contains data; specify a new volume"
            );
        }

        // A snapshot with a generated name may be unnamed in this volume, so the hint refers to it by its ID.
        bool isGeneratedName = from.StartsWith(DiffSnapshotNames.Prefix, StringComparison.Ordinal);
        string snapshot = isGeneratedName ? $"{fromId}" : from;
        return new VolumeException(
            ErrorCode.DiffMismatch,
            $"volume {volume} has changed since the diff's base snapshot '{from}'; "
                + $"run 'cairn volume restore {volume}@{snapshot}' to discard those changes"
        );
    }

    /// <summary>Whether the input is at fault, so that repeating the import would not help.</summary>
    private static bool IsBadInput(Exception error)
    {
        if (error is VolumeException refusal)
        {
            return refusal.Reason
                is ErrorCode.FileTruncated
                    or ErrorCode.FileCorrupt
                    or ErrorCode.InvalidArgument
                    or ErrorCode.DiffMismatch
                    or ErrorCode.VolumeSplitBrain
                    or ErrorCode.ConcurrentChange;
        }

        return error is IOException and not CairnException;
    }

    /// <summary>Returns the ID of a diff's base snapshot in a volume, or 0 for a full diff.</summary>
    private static ulong FindBaseId(VolumeDescription description, VolumeInfo volume, DiffHeader header)
    {
        if (header.From is null)
        {
            return 0;
        }

        SnapshotDescription? snapshot = DiffSnapshotNames.Find(description, header.From);
        if (snapshot is null)
        {
            throw new VolumeException(
                ErrorCode.DiffMismatch,
                $"the diff is based on snapshot '{header.From}', which volume {volume} does not have; "
                    + "import the earlier diffs first, starting with a full diff from 'cairn volume export-diff'"
            );
        }

        return snapshot.Id;
    }

    /// <summary>Returns the command that begins the import of a diff into an existing volume.</summary>
    /// <param name="fromId">The ID of the base snapshot, or 0 for a full diff.</param>
    private static VolumeCommand CreateDiffCommand(DiffHeader header, ulong fromId, bool force)
    {
        VolumeBeginJob begin = new()
        {
            Kind = VolumeJobKind.ImportDiff,
            Size = (ulong)header.Size,
            NewSnapshot = header.To ?? "",
        };
        return new VolumeCommand
        {
            BeginJob = begin,
            Snapshot = fromId == 0 ? "" : $"{fromId}",
            Force = force,
        };
    }

    /// <summary>Begins the job for a diff, which either creates the volume or changes the existing one.</summary>
    private async Task<RunningJob> BeginDiffAsync(
        string name,
        DiffHeader header,
        bool force,
        CancellationToken cancellationToken
    )
    {
        // A full diff has no base snapshot (From), so it describes the entire content.
        bool isFullDiff = header.From is null;
        VolumeDescription? found = null;
        try
        {
            VolumeCommand describe = new() { Describe = new VolumeDescribe { Snapshots = true } };
            VolumeReply reply = await pool.SendAsync(name, describe, cancellationToken).NoContext();
            found = VolumePool.GetDescription(reply);
        }
        catch (VolumeNotFoundException) when (isFullDiff)
        {
            // A full diff creates the volume below.
        }

        bool replacesUnfinishedImport = isFullDiff && found?.Record.Job?.Kind == VolumeJobKind.Import;
        if (found is null || replacesUnfinishedImport)
        {
            // A diff does not specify an object size, and 0 selects the default.
            VolumeCommand create = CreateCommand(header.Size, objectSize: 0, header.To, force);
            create.Operation = new OperationRequest(Origin ?? new()) { Kind = OperationKind.ImportDiff };
            return await pool.BeginJobAsync(name, create, cancellationToken).NoContext();
        }

        return await BeginDiffOnExistingAsync(found, header, force, cancellationToken).NoContext();
    }

    /// <summary>
    /// Begins the job that applies a diff to an existing volume. The volume must have the snapshot at which the diff
    /// starts (its base), but not the one at which it ends.
    /// </summary>
    /// <param name="force">Whether to begin even if the volume is open, which disconnects its users.</param>
    private async Task<RunningJob> BeginDiffOnExistingAsync(
        VolumeDescription found,
        DiffHeader header,
        bool force,
        CancellationToken cancellationToken
    )
    {
        VolumeInfo volume = VolumeInfo.From(pool.Context, found.Record);
        RequireNotYetApplied(found, volume, header);

        ulong fromId = FindBaseId(found, volume, header);
        await UndoInterruptedAsync(found.Record, force, cancellationToken).NoContext();

        // The record predates the undo. If it has a job, the content may be half written and is not checked in advance.
        bool willEvictUsers = force && found.Record.Job is null && found.Attachments.Count > 0;
        if (willEvictUsers)
        {
            // The job would disconnect the volume's users before it could find out that the diff does not apply, so the
            // base is verified in advance.
            Volume current = await pool.Snapshots.OpenTemporaryAsync(volume, cancellationToken).NoContext();
            await using (current.NoContext())
            {
                await VerifyBaseAsync(current, volume, header.From, fromId, cancellationToken).NoContext();
            }
        }

        VolumeCommand command = CreateDiffCommand(header, fromId, force);
        command.Operation = Origin;
        return await pool.BeginJobAsync(volume, command, cancellationToken).NoContext();
    }

    /// <summary>Throws if the volume already has the snapshot at which a diff ends.</summary>
    private static void RequireNotYetApplied(VolumeDescription found, VolumeInfo volume, DiffHeader header)
    {
        if (header.To is not null && DiffSnapshotNames.Find(found, header.To) is not null)
        {
            throw new VolumeExistsException(
                $"this diff has already been applied: volume {volume} has a snapshot '{header.To}'",
                ErrorCode.SnapshotExists
            );
        }
    }

    /// <summary>
    /// Runs the work of an import job, and completes the job. Bad input aborts the operation, which undoes the job.
    /// </summary>
    public async Task<VolumeInfo> RunAsync(
        RunningJob job,
        Func<CancellationToken, Task> work,
        CancellationToken cancellationToken
    )
    {
        job.Run.ClassifyError = static e => IsBadInput(e) ? OperationPhase.Aborted : RunningJob.ClassifyError(e);
        try
        {
            VolumeReply reply = await job.RunAsync(WorkAndFinishAsync, cancellationToken).NoContext();
            return pool.ToInfo(reply);
        }
        catch (Exception error) when (IsBadInput(error))
        {
            await WaitForUndoAsync(job.Run.Id, error, cancellationToken).NoContext();
            throw;
        }

        async Task<VolumeReply> WorkAndFinishAsync(CancellationToken stopping)
        {
            await work(stopping).NoContext();
            return await job.FinishAsync(stopping).NoContext();
        }
    }

    /// <param name="error">Why the import failed. If the undo fails too, the exception reports both errors.</param>
    private async Task WaitForUndoAsync(ulong operation, Exception error, CancellationToken cancellationToken)
    {
        string problem;
        try
        {
            OperationStatus status = await pool
                .Operations.SeeThroughAsync(operation, progress: null, cancellationToken)
                .NoContext();
            if (status.Record.HasEnded)
            {
                return;
            }

            problem = status.Message;
        }
        catch (CairnException undoError)
        {
            problem = undoError.Message;
        }

        ErrorCode reason = (error as VolumeException)?.Reason ?? ErrorCode.IoError;
        throw new VolumeException(reason, $"{error.Message}. The import could not be undone: {problem}", error);
    }

    /// <summary>Undoes the volume's unfinished job, which is what a restore without a snapshot does.</summary>
    private Task<VolumeSnapshot?> UndoJobAsync(VolumeInfo volume, bool force, CancellationToken cancellationToken) =>
        pool.Snapshots.RestoreAsync(volume, snapshot: "", force, progress: null, cancellationToken);
}
