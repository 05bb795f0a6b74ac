using System.Buffers;
using System.Collections.Concurrent;
using Cairn.Backups.Format;
using Cairn.Common;
using Cairn.Messaging;
using Cairn.Volumes.Copying;

namespace Cairn.Backups;

/// <summary>
/// Copies the changed segments of a snapshot to a target. Each batch of the copy is one pack, and the batch that stores
/// the last pack of a segment also writes the segment's index.
/// </summary>
/// <remarks>An index is written only after all of its packs, so it marks a finished segment after a crash.</remarks>
/// <param name="name">The name of the backup.</param>
/// <param name="onSegmentStored">Receives each finished segment. Calls may be concurrent.</param>
internal sealed class SegmentWriter(
    CopyEngine engine,
    BackupChain chain,
    string name,
    Action<SegmentObjects> onSegmentStored
) : IExtentSink
{
    private const int PacksInFlight = 4;
    private const int ReadsPerPack = 16;

    /// <summary>The segments that have been listed and are not finished, by number.</summary>
    private readonly ConcurrentDictionary<long, SegmentDraft> _drafts = [];

    private long _storedBytes;

    /// <summary>The size of the files that have been written.</summary>
    public long StoredBytes => Interlocked.Read(ref _storedBytes);

    public bool IsOrdered => false;

    /// <summary>A pack that no index refers to is only garbage.</summary>
    public bool CanAbandonWrites => true;

    /// <param name="listDrafts">Lists the segments in ascending order.</param>
    public Task<CopyTotals> CopyAsync(
        Volume snapshot,
        Func<CancellationToken, IAsyncEnumerable<SegmentDraft>> listDrafts,
        CancellationToken token
    )
    {
        ExtentSource source = new(snapshot.Size, PacksInFlight, stopping =>
            ListPacksAsync(snapshot, listDrafts(stopping))
        );
        return engine.RunAsync(source, this, token);
    }

    public async Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        SegmentDraft draft = _drafts[batch.Offset / SegmentMap.Bytes];
        if (draft.Packs.Length > 0)
        {
            bool wasLastPack = await WritePackAsync(draft, batch, token);
            if (!wasLastPack)
            {
                return;
            }
        }

        await WriteIndexAsync(draft, token);
    }

    public Task CompleteAsync(long size, CancellationToken token)
    {
        Invariant.Require(_drafts.IsEmpty, $"backup {name} would be completed without the index of a segment");
        return Task.CompletedTask;
    }

    private async IAsyncEnumerable<ExtentBatch> ListPacksAsync(Volume snapshot, IAsyncEnumerable<SegmentDraft> drafts)
    {
        await foreach (SegmentDraft draft in drafts)
        {
            _drafts[draft.Number] = draft;

            // A segment that has only lost data has no new pack, but needs a batch that writes its index.
            if (draft.Packs.Length == 0)
            {
                yield return ExtentBatch.FromZeros(draft.Offset, length: 0);
            }

            foreach (int[] blocks in draft.Packs)
            {
                yield return SnapshotSource.CreateBatch(snapshot, draft.GetExtents(blocks), ReadsPerPack);
            }
        }
    }

    /// <summary>
    /// Stores a batch as one pack, which is a compressed file with the blocks that are not zero, and records the pack
    /// in the draft of its segment. A batch of only zeros is recorded too, but needs no file.
    /// </summary>
    /// <returns>True if all packs of the segment are stored now.</returns>
    private async Task<bool> WritePackAsync(SegmentDraft draft, ExtentBatch batch, CancellationToken token)
    {
        int packNumber = draft.FindPack(batch.Offset);
        List<Range> dataRanges = ZeroBlocks.FindData(batch.Data.Span, minGapBytes: SegmentMap.BlockBytes);
        if (dataRanges.Count > 0)
        {
            // This may be the thread that receives the replies of an OSD, or the one that lists the next packs.
            await TaskContextExtensions.YieldNoContext();

            // The pacer limits the share of time spent on reading and compressing. EncodePack compresses synchronously
            // and returns the upload as a function, so that the upload can run outside the pacer.
            Func<CancellationToken, Task<int>> uploadAsync = await engine.Pacer.RunAsync(
                () => Task.FromResult(EncodePack(draft.Number, packNumber, batch.Data.Span, dataRanges)),
                token
            );
            int packBytes = await uploadAsync(token);
            Interlocked.Add(ref _storedBytes, packBytes);
        }

        List<int> dataBlocks = SelectBlocks(draft.Packs[packNumber], dataRanges);
        SegmentIndex.Types.Pack pack = new()
        {
            Owner = name,
            Number = packNumber,
            Blocks = dataBlocks.Count,
        };
        return draft.AddStoredPack(pack, dataBlocks);
    }

    /// <summary>Returns the numbers of the blocks in some ranges of a buffer.</summary>
    /// <param name="blocks">The numbers of all blocks in the buffer.</param>
    private static List<int> SelectBlocks(int[] blocks, List<Range> ranges)
    {
        List<int> selected = [];
        foreach (Range range in ranges)
        {
            int first = range.Start.Value / SegmentMap.BlockBytes;
            int end = range.End.Value / SegmentMap.BlockBytes;
            selected.AddRange(blocks.AsSpan(first..end));
        }

        return selected;
    }

    /// <summary>Joins and compresses some ranges of a buffer, and returns the function that uploads them.</summary>
    private Func<CancellationToken, Task<int>> EncodePack(
        long segment,
        int number,
        ReadOnlySpan<byte> data,
        List<Range> ranges
    )
    {
        if (ranges.Count == 1)
        {
            return chain.EncodePack(name, segment, number, data[ranges[0]]);
        }

        byte[] joined = ArrayPool<byte>.Shared.Rent(data.Length);
        int length = 0;
        foreach (Range range in ranges)
        {
            ReadOnlySpan<byte> part = data[range];
            part.CopyTo(joined.AsSpan(length));
            length += part.Length;
        }

        Func<CancellationToken, Task<int>> upload = chain.EncodePack(name, segment, number, joined.AsSpan(0, length));
        BufferRelease.ReturnToSharedPool(joined, length);
        return upload;
    }

    private async Task WriteIndexAsync(SegmentDraft draft, CancellationToken token)
    {
        // A segment without packs is all zeros, and needs no index.
        SegmentIndex index = draft.ToIndex();
        if (index.Packs.Count > 0)
        {
            int indexBytes = await chain.WriteIndexAsync(name, draft.Number, index, token);
            Interlocked.Add(ref _storedBytes, indexBytes);
        }

        onSegmentStored(SegmentObjects.From(draft.Number, name, index));
        _drafts.TryRemove(draft.Number, out _);
    }
}
