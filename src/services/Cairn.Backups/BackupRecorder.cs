using Cairn.Backups.Format;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>Writes the records of one attempt to back up a volume or a bucket, in the order that a collector relies on.</summary>
/// <param name="name">The name of the new backup.</param>
internal sealed class BackupRecorder(BackupChain chain, string name)
{
    private BackupInfo? _backup;

    /// <summary>The size of the records that have been written.</summary>
    public long StoredBytes { get; private set; }

    /// <summary>Returns the names of the files that the owner of a segment has written for it.</summary>
    public static IEnumerable<string> ListOwnFiles(SegmentObjects segment)
    {
        // A segment without packs is all zeros, and has no index either.
        if (segment.Packs.Length == 0)
        {
            yield break;
        }

        foreach (SegmentObjects.PackId pack in segment.Packs.Where(pack => pack.Owner == segment.Owner))
        {
            yield return DataFile.GetPackName(segment.Number, pack.Number);
        }

        yield return DataFile.GetIndexName(segment.Number);
    }

    /// <summary>Writes the start record, and removes the attempt that this one replaces.</summary>
    /// <param name="record">It names the parent, and the attempts that own the adopted data.</param>
    /// <returns>The parent's segments.</returns>
    public async Task<IEnumerable<SegmentObjects>> StartAsync(
        StartRecord record,
        BackupInfo? parent,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        (_backup, int startBytes) = await chain.StartAsync(name, record, interrupted?.Name ?? "", token);
        StoredBytes += startBytes;

        // The new start record keeps the data of the parent and of the interrupted attempt from being deleted. If
        // either was removed before that record was written, the calls below remove the new backup and throw.
        if (interrupted is not null)
        {
            await AbandonIfRemovedAsync(required: interrupted.Name, token);
        }

        IEnumerable<SegmentObjects> inherited = parent is null ? [] : await ReadParentOrAbandonAsync(parent, token);

        if (interrupted is not null)
        {
            await RemoveInterruptedAsync(interrupted.Name, record, token);
        }

        return inherited;
    }

    /// <summary>Writes the manifest, and records the backup as finished.</summary>
    public async Task<BackupInfo> FinishAsync(IReadOnlyCollection<SegmentObjects> segments, CancellationToken token)
    {
        Invariant.Require(_backup is not null, $"backup {name} would get a manifest before its start record");
        await RequireStoredAsync(segments, token);
        StoredBytes += await chain.WriteManifestAsync(name, segments, token);

        await AbandonIfRemovedAsync(required: name, token);
        StoredBytes += await chain.FinishAsync(name, token);
        return _backup with { IsComplete = true, HasBothRecords = true };
    }

    private static BackupException CreateRemovedError() =>
        new(
            ErrorCode.ConcurrentChange,
            "the backup, or the one that it builds on, was removed before it was complete; try again"
        );

    /// <summary>Removes the attempt that this one replaces. Its data stays if any of it has been adopted.</summary>
    private async Task RemoveInterruptedAsync(string interrupted, StartRecord record, CancellationToken token)
    {
        await chain.SupersedeAsync(interrupted, token);

        // The data of an attempt that finished no segment is deleted now, or a backup that keeps failing would fill the
        // target. Only the collector may do that, because the attempt may have become another backup's parent.
        bool isAdopted = record.Resumes.Contains(interrupted);
        if (!isAdopted)
        {
            await chain.TryCollectAsync(token);
        }
    }

    /// <summary>
    /// Returns the segments of the backup that a new one builds on. If they are missing or corrupt, it removes the new
    /// backup and throws.
    /// </summary>
    private async Task<IEnumerable<SegmentObjects>> ReadParentOrAbandonAsync(
        BackupInfo parentBackup,
        CancellationToken token
    )
    {
        try
        {
            return await chain.ReadParentManifestAsync(parentBackup.Name, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            await chain.RemoveAsync(name, token);

            // A parent that has just been removed also looks corrupt, but gets an error of its own.
            await ThrowIfParentRemovedAsync(parentBackup.Id, token);
            throw;
        }
    }

    /// <summary>
    /// Throws if an unreadable parent has just been removed. One that is still listed as complete is damaged instead.
    /// </summary>
    private async Task ThrowIfParentRemovedAsync(string parentId, CancellationToken token)
    {
        BackupInfo[] backups = await chain.ListAsync(token);
        bool isStillListed = backups.Any(backup => backup.IsComplete && backup.Id == parentId);
        if (!isStillListed)
        {
            throw CreateRemovedError();
        }
    }

    /// <summary>Removes this backup and throws if the start record of a required one no longer exists.</summary>
    /// <param name="required">The name of this backup, or of one that it builds on.</param>
    private async Task AbandonIfRemovedAsync(string required, CancellationToken token)
    {
        bool exists = await chain.ExistsAsync(required, token);
        if (!exists)
        {
            await chain.RemoveAsync(name, token);
            throw CreateRemovedError();
        }
    }

    /// <summary>
    /// Checks that the target lists all files that this attempt has written, because a target can lose a write that it
    /// has acknowledged.
    /// </summary>
    private async Task RequireStoredAsync(IEnumerable<SegmentObjects> segments, CancellationToken token)
    {
        List<string> listed = await chain.ListDataAsync(name, token);
        IEnumerable<string> written = segments.Where(segment => segment.Owner == name).SelectMany(ListOwnFiles);
        string? lost = written.Except(listed).FirstOrDefault();
        if (lost is not null)
        {
            throw new BackupException(ErrorCode.IoError, $"the target has lost {name}/{lost}, which was just written");
        }
    }
}
