using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Backups.Format;
using Cairn.Backups.Verification;
using Cairn.Common;
using Cairn.Messaging;
using Cairn.Volumes.Copying;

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
internal sealed class BackupWriter(BackupChain chain, Volume source, BackupInfo? parent, CopyEngine engine)
{
    /// <summary>The number of the parent's indexes that are read ahead, which hides the target's latency.</summary>
    private const int IndexReadsInFlight = 4;

    /// <summary>The future manifest, by segment number. It starts as the parent's.</summary>
    private readonly ConcurrentDictionary<long, SegmentObjects> _manifestSegments = [];

    /// <summary>The parent's segments that are damaged, and are therefore stored again entirely, in ascending order.</summary>
    private readonly Queue<long> _damagedSegments = [];

    private long _storedBytes;

    /// <summary>The snapshot of the parent, or null for a full backup.</summary>
    public required Volume? ParentSnapshot { get; init; }

    /// <summary>The objects that the new backup may inherit only if they can be read or repaired.</summary>
    public SuspectObjects Suspects { get; init; } = SuspectObjects.None;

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
        await source.RequireNoLossSinceSnapshotAsync(token);

        Dictionary<long, SegmentObjects> adopted = await FindFinishedSegmentsAsync(interrupted, token);

        // The start record names the attempts that own the adopted data, which keeps it.
        record.Resumes.AddRange(adopted.Values.Select(static segment => segment.Owner).Distinct());
        BackupRecorder recorder = new(chain, name);
        IEnumerable<SegmentObjects> inherited = await recorder.StartAsync(record, parent, interrupted, token);
        if (parent is not null)
        {
            await InheritAsync(inherited, token);
        }

        AddToManifest(adopted.Values);

        CopyTotals read = await WriteChangedSegmentsAsync(name, adopted, token);
        await source.RequireNoLossSinceSnapshotAsync(token);

        // Neither the data nor the list of changes can be trusted if a snapshot has been removed by force.
        await Task.WhenAll(source.RefreshAsync(token), ParentSnapshot?.RefreshAsync(token) ?? Task.CompletedTask);

        // The parent has segments beyond the end if the volume has shrunk.
        var segments = _manifestSegments.Values.Where(segment => segment.Number * SegmentMap.Bytes < source.Size);
        BackupInfo finished = await recorder.FinishAsync([.. segments], token);

        bool isFull = parent is null;
        bool isResumed = interrupted is not null;
        return new BackupResult(finished, isFull, isResumed, read.DataBytes, _storedBytes + recorder.StoredBytes);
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

    /// <summary>Enters the parent's segments in the future manifest, except those with damage that cannot be repaired.</summary>
    private async Task InheritAsync(IEnumerable<SegmentObjects> segments, CancellationToken token)
    {
        PackRepairer repairer = new(chain, ParentSnapshot!, Suspects);
        foreach (SegmentObjects segment in segments)
        {
            bool isIntact = Suspects.IsEmpty || await repairer.TryRepairAsync(segment, token);
            if (isIntact)
            {
                AddToManifest([segment]);
            }
            else if (segment.Number * SegmentMap.Bytes < source.Size)
            {
                _damagedSegments.Enqueue(segment.Number);
            }
        }
    }

    /// <summary>Lists the changed and the damaged segments in ascending order. All data of a damaged one counts as changed.</summary>
    private async IAsyncEnumerable<ChangedSegment> ListSegmentsToStoreAsync(
        [EnumeratorCancellation] CancellationToken token
    )
    {
        await foreach (ChangedSegment changed in ListChangesAsync(token))
        {
            bool isDamaged = false;
            while (_damagedSegments.Count > 0 && _damagedSegments.Peek() <= changed.Number)
            {
                long number = _damagedSegments.Dequeue();
                isDamaged = number == changed.Number;
                yield return await MapWholeSegmentAsync(number, token);
            }

            if (!isDamaged)
            {
                yield return changed;
            }
        }

        while (_damagedSegments.Count > 0)
        {
            yield return await MapWholeSegmentAsync(_damagedSegments.Dequeue(), token);
        }
    }

    private async Task<ChangedSegment> MapWholeSegmentAsync(long number, CancellationToken token)
    {
        long offset = number * SegmentMap.Bytes;
        long length = Math.Min(SegmentMap.Bytes, source.Size - offset);
        List<VolumeExtent> extents = await source
            .MapChangesAsync(since: null, offset, length, token)
            .ToListAsync(token);
        return new ChangedSegment(
            number,
            [.. extents.Select(extent => extent with { Offset = extent.Offset - offset })]
        );
    }

    /// <summary>Stores each changed segment that has not been adopted, and enters it in the future manifest.</summary>
    private async Task<CopyTotals> WriteChangedSegmentsAsync(
        string name,
        Dictionary<long, SegmentObjects> adopted,
        CancellationToken token
    )
    {
        SegmentWriter segments = new(engine, chain, name, segment => AddToManifest([segment]));
        CopyTotals read = await segments.CopyAsync(source, stopping => ListDraftsAsync(adopted, stopping), token);
        _storedBytes += segments.StoredBytes;
        return read;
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
    /// Lists a draft of each changed segment that has not been adopted from an interrupted attempt, in ascending order.
    /// </summary>
    private async IAsyncEnumerable<SegmentDraft> ListDraftsAsync(
        Dictionary<long, SegmentObjects> adopted,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        Queue<Task<SegmentDraft>> pending = [];
        try
        {
            await foreach (ChangedSegment segment in ListSegmentsToStoreAsync(token))
            {
                if (!adopted.ContainsKey(segment.Number))
                {
                    pending.Enqueue(CreateDraftAsync(segment, token));
                }

                if (pending.Count == IndexReadsInFlight)
                {
                    yield return await pending.Dequeue();
                }
            }

            while (pending.TryDequeue(out Task<SegmentDraft>? next))
            {
                yield return await next;
            }
        }
        finally
        {
            // After a failure, the other reads must still end. Only the first error is reported.
            Task remaining = Task.WhenAll(pending);
            await remaining.NoContext(ConfigureAwaitOptions.SuppressThrowing);
        }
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
        return BackupChain.ForEachAsync(files, AddIfFinishedAsync, token);

        async Task AddIfFinishedAsync(string file, CancellationToken innerToken)
        {
            SegmentObjects? segment = await TryReadFinishedSegmentAsync(attempt, file, files, innerToken);
            if (segment is not null)
            {
                finished[segment.Number] = segment;
            }
        }
    }

    /// <summary>
    /// Returns the segment (a fixed range of the volume) that an interrupted backup attempt has finished, or null
    /// unless the file is an intact segment index and all data files that the attempt wrote for it exist.
    /// </summary>
    /// <param name="attempt">The name of the attempt.</param>
    /// <param name="files">All files of the attempt.</param>
    private async Task<SegmentObjects?> TryReadFinishedSegmentAsync(
        string attempt,
        string file,
        HashSet<string> files,
        CancellationToken token
    )
    {
        // An index is named after the number of its segment, such as "12.index". Any other file is ignored.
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
        // The extents are enumerated by hand, so that the query behind each step is rate-limited like a read. If the
        // volume has shrunk, the range that its last segment has lost is appended as a hole. Append would do that
        // on the thread pool, which the simulator does not allow.
        VolumeExtent[] truncated = [GetTruncatedRange()];
        await using IAsyncEnumerator<VolumeExtent> extents = MapChangesAsync(token)
            .Concat(truncated.ToAsyncEnumerable())
            .GetAsyncEnumerator(token);

        ChangedSegment? current = null;
        while (await engine.Pacer.RunAsync(() => extents.MoveNextAsync().ToTask(), token))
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

    private IAsyncEnumerable<VolumeExtent> MapChangesAsync(CancellationToken token)
    {
        // A snapshot can be backed up twice, but the OSDs list changes only since an older one.
        long? since = ParentSnapshot?.Info.SnapshotId;
        if (since == source.Info.SnapshotId)
        {
            return AsyncEnumerable.Empty<VolumeExtent>();
        }

        return source.MapChangesAsync(since, offset: 0, source.Size, token);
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

    /// <summary>Decides which blocks of a segment to store. Unchanged ones normally stay in their packs.</summary>
    private async Task<SegmentDraft> CreateDraftAsync(ChangedSegment segment, CancellationToken token)
    {
        SegmentIndex inherited = await ReadParentIndexAsync(segment.Number, token);
        return new SegmentDraft(segment.Number, inherited, segment.Changes);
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

    /// <summary>The ranges of a segment that have changed, with offsets from the start of the segment.</summary>
    private sealed record ChangedSegment(long Number, List<VolumeExtent> Changes);
}
