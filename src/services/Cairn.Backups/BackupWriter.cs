using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Backups.Format;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>
/// Makes one attempt to back up a snapshot. To resume another attempt, it adopts that one's finished segments.
/// </summary>
/// <remarks>
/// The start record is written first, then the packs and the index of each changed segment, and the manifest last. An
/// interrupted attempt therefore damages no other backup, and each index that it has written marks a finished segment.
/// </remarks>
/// <param name="source">The snapshot to back up.</param>
/// <param name="parent">The backup to build on, or null for a full one.</param>
/// <param name="progress">Receives the bytes that have been read.</param>
internal sealed class BackupWriter(
    BackupChain chain,
    Volume source,
    BackupInfo? parent,
    DutyCycle pace,
    IProgress<long>? progress
)
{
    private const int SegmentsInFlight = 4;
    private const int ReadsInFlight = 16;

    /// <summary>The future manifest, by segment number. It starts as the parent's.</summary>
    private readonly ConcurrentDictionary<long, SegmentObjects> _manifestSegments = [];

    private long _readBytes;
    private long _storedBytes;

    /// <summary>The snapshot of the parent, or null for a full backup.</summary>
    public required Volume? ParentSnapshot { get; init; }

    /// <summary>Writes a backup under a new name.</summary>
    /// <remarks>
    /// The start record is written first, then each changed segment (a fixed range of the volume), and last the
    /// manifest, which lists all segments. The segments that an interrupted attempt has finished are adopted instead of
    /// being written again.
    /// </remarks>
    /// <param name="interrupted">An earlier attempt with the same snapshot and parent.</param>
    public async Task<BackupResult> RunAsync(
        string name,
        StartRecord record,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        RequireConsistentSources(name, record, interrupted);

        // The start record names the attempts whose segments this one adopts, which keeps their data from being
        // deleted.
        Dictionary<long, SegmentObjects> adopted = await FindFinishedSegmentsAsync(interrupted, token);
        record.Resumes.AddRange(adopted.Values.Select(static segment => segment.Owner).Distinct());

        string resumed = interrupted?.Name ?? "";
        (BackupInfo backup, int startBytes) = await chain.StartAsync(name, record, resumed, token);
        _storedBytes = startBytes;

        // The new manifest starts as the parent's, with the adopted segments replacing their older versions.
        IEnumerable<SegmentObjects> inherited = await ReadParentOrAbandonAsync(name, interrupted, token);
        AddToManifest(inherited.Concat(adopted.Values));

        if (interrupted is not null)
        {
            await RemoveInterruptedAsync(interrupted.Name, record, token);
        }

        await WriteChangedSegmentsAsync(name, adopted, token);

        await FinishAsync(name, token);

        BackupInfo finished = backup with { IsComplete = true, HasBothRecords = true };
        bool isFull = parent is null;
        bool isResumed = interrupted is not null;
        return new BackupResult(finished, isFull, isResumed, _readBytes, _storedBytes);
    }

    private static BackupException CreateRemovedError() =>
        new(
            ErrorCode.ConcurrentChange,
            "the backup, or the one that it builds on, was removed before it was complete; try again"
        );

    /// <summary>Moves the blocks that are not zero to the start of the buffer, and returns their numbers.</summary>
    /// <param name="blocks">The numbers of the blocks in the buffer.</param>
    private static List<int> DropZeroBlocks(int[] blocks, byte[] buffer)
    {
        List<int> kept = [];
        for (int i = 0; i < blocks.Length; i++)
        {
            Span<byte> data = buffer.AsSpan(i * SegmentMap.BlockBytes, SegmentMap.BlockBytes);
            if (data.ContainsAnyExcept((byte)0))
            {
                data.CopyTo(buffer.AsSpan(kept.Count * SegmentMap.BlockBytes));
                kept.Add(blocks[i]);
            }
        }

        return kept;
    }

    /// <summary>Splits an extent at the segment boundaries. Each part's offset is relative to its segment.</summary>
    private static IEnumerable<(long Segment, VolumeExtent Part)> SplitBySegment(VolumeExtent extent)
    {
        long position = extent.Offset;
        long end = extent.Offset + extent.Length;
        while (position < end)
        {
            (long segment, long offset) = Math.DivRem(position, SegmentMap.Bytes);
            long length = Math.Min(end - position, SegmentMap.Bytes - offset);
            yield return (segment, new VolumeExtent(offset, length, extent.IsData));
            position += length;
        }
    }

    /// <summary>Checks that an attempt is unfinished, and has the same snapshot and parent as the new backup.</summary>
    private static void RequireResumable(string name, StartRecord record, BackupInfo interrupted)
    {
        Invariant.Require(
            interrupted.IsUnfinished,
            $"backup {name} would replace the finished backup {interrupted.Id}"
        );
        Invariant.Require(
            interrupted.Record!.Parent == record.Parent && interrupted.Record.Snapshot == record.Snapshot,
            $"backup {name} would adopt segments of {interrupted.Id}, which has another snapshot or parent"
        );
    }

    /// <summary>
    /// Enters segments in the future manifest. A later one replaces an earlier one with the same number.
    /// </summary>
    private void AddToManifest(IEnumerable<SegmentObjects> segments)
    {
        foreach (SegmentObjects segment in segments)
        {
            _manifestSegments[segment.Number] = segment;
        }
    }

    /// <summary>
    /// Writes each changed segment that has not been adopted from an interrupted attempt, and replaces its entry in the
    /// manifest.
    /// </summary>
    private Task WriteChangedSegmentsAsync(
        string name,
        Dictionary<long, SegmentObjects> adopted,
        CancellationToken token
    )
    {
        var unwritten = ListChangesAsync(token).Where(segment => !adopted.ContainsKey(segment.Number));
        return Parallel.ForEachAsync(
            unwritten,
            BackupChain.InParallel(token, SegmentsInFlight),
            async (segment, innerToken) => await WriteSegmentAsync(name, segment, innerToken)
        );
    }

    /// <summary>
    /// Checks that a backup reads a snapshot, that its start record names its actual parent, and that it resumes only
    /// an unfinished attempt with the same snapshot and parent.
    /// </summary>
    private void RequireConsistentSources(string name, StartRecord record, BackupInfo? interrupted)
    {
        string parentName = parent?.Name ?? "";
        Invariant.Require(source.Info.SnapshotId != 0, $"backup {name} would read the live volume {source.Info}");
        Invariant.Require(
            record.Parent == parentName,
            $"backup {name} builds on '{parentName}', but its start record names '{record.Parent}'"
        );
        Invariant.Require(
            (parent is null) == (ParentSnapshot is null),
            $"backup {name} needs both its parent and the parent's snapshot, or neither"
        );
        Invariant.Require(
            string.CompareOrdinal(parentName, name) < 0,
            $"backup {name} does not sort after its parent {parentName}"
        );
        if (interrupted is not null)
        {
            RequireResumable(name, record, interrupted);
        }
    }

    /// <summary>Removes the attempt that this one replaces. Its data stays if any of it has been adopted.</summary>
    private async Task RemoveInterruptedAsync(string interrupted, StartRecord record, CancellationToken token)
    {
        await chain.RemoveAsync(interrupted, token);

        // The data of an attempt that finished no segment is deleted now, or a backup that keeps failing would fill the
        // target.
        bool isAdopted = record.Resumes.Contains(interrupted);
        List<string> unusedFiles = isAdopted ? [] : await chain.ListDataAsync(interrupted, token);
        await chain.DeleteDataAsync(interrupted, unusedFiles, token);
    }

    /// <summary>Checks that the data can be trusted, writes the manifest, and records the backup as finished.</summary>
    private async Task FinishAsync(string name, CancellationToken token)
    {
        // Neither the data nor the list of changes can be trusted if a snapshot has been removed by force.
        Task sourceCheck = source.RefreshAsync(token);
        Task parentCheck = ParentSnapshot?.RefreshAsync(token) ?? Task.CompletedTask;
        await Task.WhenAll(sourceCheck, parentCheck);
        await RequireStoredAsync(name, token);

        // The parent has segments beyond the end if the volume has shrunk.
        var segments = _manifestSegments.Values.Where(segment => segment.Number * SegmentMap.Bytes < source.Size);
        _storedBytes += await chain.WriteManifestAsync(name, segments, token);

        await AbandonIfRemovedAsync(name, required: name, token);
        _storedBytes += await chain.FinishAsync(name, token);
    }

    /// <summary>
    /// Returns the segments of the parent, if there is one. If the parent or the interrupted attempt can no longer be
    /// built on, it removes the new backup and throws.
    /// </summary>
    /// <remarks>Whatever still exists after the start record has been written is safe from collectors.</remarks>
    /// <param name="name">The name of the new backup, whose start record has been written.</param>
    private async Task<IEnumerable<SegmentObjects>> ReadParentOrAbandonAsync(
        string name,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        if (interrupted is not null)
        {
            await AbandonIfRemovedAsync(name, required: interrupted.Name, token);
        }

        if (parent is null)
        {
            return [];
        }

        try
        {
            return await chain.ReadParentManifestAsync(parent.Name, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            await chain.RemoveAsync(name, token);
            await ThrowIfParentRemovedAsync(parent.Id, token);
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
    private async Task AbandonIfRemovedAsync(string name, string required, CancellationToken token)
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
    private async Task RequireStoredAsync(string name, CancellationToken token)
    {
        List<string> listed = await chain.ListDataAsync(name, token);
        string? lost = GetWrittenFiles(name).Except(listed).FirstOrDefault();
        if (lost is not null)
        {
            throw new BackupException(ErrorCode.IoError, $"the target has lost {name}/{lost}, which was just written");
        }
    }

    /// <summary>Returns the names of the packs and indexes that this attempt has written.</summary>
    private IEnumerable<string> GetWrittenFiles(string name)
    {
        foreach (SegmentObjects segment in _manifestSegments.Values)
        {
            // A segment without packs is all zeros, and has no index either.
            if (segment.Owner != name || segment.Packs.Length == 0)
            {
                continue;
            }

            foreach (SegmentObjects.PackId pack in segment.Packs.Where(pack => pack.Owner == name))
            {
                yield return DataFile.GetPackName(segment.Number, pack.Number);
            }

            yield return DataFile.GetIndexName(segment.Number);
        }
    }

    /// <summary>Returns the segments that an interrupted attempt, or those that it resumed, have finished.</summary>
    private async Task<Dictionary<long, SegmentObjects>> FindFinishedSegmentsAsync(
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        if (interrupted is null)
        {
            return [];
        }

        // Each attempt has a data directory of its own. The last attempt is read last, so its segments take precedence.
        ConcurrentDictionary<long, SegmentObjects> finished = [];
        foreach (string attempt in interrupted.Record!.Resumes.Append(interrupted.Name))
        {
            HashSet<string> files = [.. await chain.ListDataAsync(attempt, token)];
            await AddFinishedSegmentsAsync(attempt, files, finished, token);
        }

        return new Dictionary<long, SegmentObjects>(finished);
    }

    /// <summary>Adds the segments that one attempt has finished, in place of any with the same numbers.</summary>
    private Task AddFinishedSegmentsAsync(
        string attempt,
        HashSet<string> files,
        ConcurrentDictionary<long, SegmentObjects> finished,
        CancellationToken token
    )
    {
        return Parallel.ForEachAsync(files, BackupChain.InParallel(token), async (file, innerToken) =>
        {
            SegmentObjects? segment = await TryReadFinishedSegmentAsync(attempt, file, files, innerToken);
            if (segment is not null)
            {
                finished[segment.Number] = segment;
            }
        });
    }

    /// <summary>Returns a segment if a file is its intact index, and the packs of the same attempt exist.</summary>
    /// <param name="attempt">The name of the attempt.</param>
    /// <param name="files">All files of the attempt.</param>
    private async Task<SegmentObjects?> TryReadFinishedSegmentAsync(
        string attempt,
        string file,
        HashSet<string> files,
        CancellationToken token
    )
    {
        // An index is named SEGMENT.index.
        if (file.Split('.') is not [string digits, "index"] || !long.TryParse(digits, out long number))
        {
            return null;
        }

        SegmentIndex index;
        try
        {
            index = await chain.ReadIndexAsync(attempt, number, source.Size, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // A segment whose index is damaged is written again.
            return null;
        }

        // A pack is a file of data blocks. The index can also refer to packs of earlier backups, which are not checked.
        var ownPacks = index.Packs.Where(pack => pack.Owner == attempt);
        bool hasAllPacks = ownPacks.All(pack => files.Contains(DataFile.GetPackName(number, pack.Number)));
        return hasAllPacks ? SegmentObjects.From(number, attempt, index) : null;
    }

    /// <summary>Lists the changes since the parent's snapshot, grouped by segment, in ascending order.</summary>
    private async IAsyncEnumerable<ChangedSegment> ListChangesAsync([EnumeratorCancellation] CancellationToken token)
    {
        // The extents are enumerated by hand, so that the query behind each step is rate-limited like a read.
        await using IAsyncEnumerator<VolumeExtent> extents = source
            .MapChangesAsync(since: ParentSnapshot?.Info.SnapshotId, offset: 0, source.Size, token)
            .Append(GetTruncatedRange())
            .GetAsyncEnumerator(token);

        ChangedSegment? current = null;
        while (await pace.RunAsync(() => extents.MoveNextAsync().AsTask(), token))
        {
            foreach ((long segmentNumber, VolumeExtent change) in SplitBySegment(extents.Current))
            {
                Invariant.Require(
                    current is null || current.Number <= segmentNumber,
                    $"the changes of {source.Info} return to segment {segmentNumber}, which would be written twice"
                );

                // The extents ascend, so a segment is complete as soon as a change belongs to another one.
                if (current is not null && current.Number != segmentNumber)
                {
                    yield return current;
                    current = null;
                }

                current ??= new ChangedSegment(segmentNumber, Changes: []);
                current.Changes.Add(change);
            }
        }

        if (current is not null)
        {
            yield return current;
        }
    }

    /// <summary>
    /// Returns the part of the last segment that the volume has lost by shrinking. It is recorded as a hole, so that
    /// its data does not reappear when the volume grows again. The length is not positive if there is no such part.
    /// </summary>
    private VolumeExtent GetTruncatedRange()
    {
        long segments = (source.Size + SegmentMap.Bytes - 1) / SegmentMap.Bytes;
        long end = Math.Min(parent?.Size ?? 0, segments * SegmentMap.Bytes);
        return new VolumeExtent(source.Size, end - source.Size, IsData: false);
    }

    /// <summary>Writes the new packs of a segment and then its index, and enters it in the future manifest.</summary>
    /// <remarks>
    /// A segment is a fixed range of the volume. Its blocks are stored in packs, and its index maps each block to a
    /// pack. Unchanged blocks normally stay in the packs of the parent backup.
    /// </remarks>
    /// <param name="name">The name of the backup.</param>
    private async Task WriteSegmentAsync(string name, ChangedSegment segment, CancellationToken token)
    {
        long number = segment.Number;
        SegmentMap map = new(await ReadParentIndexAsync(number, token));
        int[] blocksToStore = map.Apply(segment.Changes);

        // The packs are written one after another, so they share one buffer.
        int bufferBlocks = Math.Min(blocksToStore.Length, SegmentMap.PackBlocks);
        SegmentDraft draft = new(name, number, map, Buffer: new byte[bufferBlocks * SegmentMap.BlockBytes]);
        foreach ((int packNumber, int[] blocks) in blocksToStore.Chunk(SegmentMap.PackBlocks).Index())
        {
            await WritePackAsync(draft, packNumber, blocks, token);
        }

        // A segment without packs is all zeros, and needs no index.
        SegmentIndex index = map.ToIndex();
        if (index.Packs.Count > 0)
        {
            int indexBytes = await chain.WriteIndexAsync(name, number, index, token);
            Interlocked.Add(ref _storedBytes, indexBytes);
        }

        _manifestSegments[number] = SegmentObjects.From(number, name, index);
    }

    /// <summary>Stores some blocks as one pack, omitting those that are zero, and reports the progress.</summary>
    private async Task WritePackAsync(SegmentDraft draft, int packNumber, int[] blocks, CancellationToken token)
    {
        // Reading and compressing count toward the duty cycle, but uploading does not.
        var uploadAsync = await pace.RunAsync(() => PreparePackAsync(draft, packNumber, blocks, token), token);
        if (uploadAsync is not null)
        {
            int packBytes = await uploadAsync(token);
            Interlocked.Add(ref _storedBytes, packBytes);
        }

        int readBytes = blocks.Length * SegmentMap.BlockBytes;
        Interlocked.Add(ref _readBytes, readBytes);
        progress?.Report(readBytes);
    }

    /// <summary>Reads blocks from the snapshot, adds those that are not zero to the map, and compresses them.</summary>
    /// <returns>The function that uploads the pack, or null if all of its blocks are zero.</returns>
    private async Task<Func<CancellationToken, Task<int>>?> PreparePackAsync(
        SegmentDraft draft,
        int packNumber,
        int[] blocks,
        CancellationToken token
    )
    {
        await ReadBlocksAsync(draft.Number, blocks, draft.Buffer, token);
        List<int> dataBlocks = DropZeroBlocks(blocks, draft.Buffer);

        SegmentIndex.Types.Pack pack = new()
        {
            Owner = draft.Owner,
            Number = packNumber,
            Blocks = dataBlocks.Count,
        };
        draft.Map.Add(pack, dataBlocks);
        if (dataBlocks.Count == 0)
        {
            return null;
        }

        int dataBytes = dataBlocks.Count * SegmentMap.BlockBytes;
        return chain.EncodePack(draft.Owner, draft.Number, packNumber, draft.Buffer.AsSpan(0, dataBytes));
    }

    /// <summary>Reads the index of a segment in the parent, or returns an empty one if there is none.</summary>
    private async Task<SegmentIndex> ReadParentIndexAsync(long number, CancellationToken token)
    {
        if (!_manifestSegments.TryGetValue(number, out SegmentObjects? inherited))
        {
            return new SegmentIndex();
        }

        return await chain.ReadIndexAsync(inherited.Owner, number, parent!.Size, token);
    }

    /// <summary>
    /// Reads some blocks of a segment from the snapshot, and places them one after another in the buffer.
    /// </summary>
    private Task ReadBlocksAsync(long segment, int[] blocks, byte[] buffer, CancellationToken token)
    {
        ParallelOptions options = BackupChain.InParallel(token, ReadsInFlight);
        return Parallel.ForEachAsync(SegmentMap.FindRuns(blocks), options, async (run, innerToken) =>
        {
            long offset = (segment * SegmentMap.Bytes) + (blocks[run.At] * SegmentMap.BlockBytes);
            Memory<byte> destination = buffer.AsMemory(
                run.At * SegmentMap.BlockBytes,
                run.Count * SegmentMap.BlockBytes
            );
            await source.ReadAsync(offset, destination, innerToken);
        });
    }

    /// <summary>A segment whose packs are being written.</summary>
    /// <param name="Owner">The name of the backup that writes them.</param>
    /// <param name="Buffer">Holds the blocks of one pack at a time.</param>
    private readonly record struct SegmentDraft(string Owner, long Number, SegmentMap Map, byte[] Buffer);

    /// <summary>The ranges of a segment that have changed, with offsets from the start of the segment.</summary>
    private sealed record ChangedSegment(long Number, List<VolumeExtent> Changes);
}
