using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Backups.Format;
using Cairn.Volumes.Copying;

namespace Cairn.Backups;

/// <summary>Reads and checks the data of one backup for a restore, one segment at a time.</summary>
/// <param name="skipped">Receives the ranges whose data is damaged. If it is null, damage is an error.</param>
internal sealed class SegmentReader(BackupChain chain, BackupInfo backup, LostRanges? skipped)
{
    /// <summary>Assembles each segment, and returns the ranges that have data.</summary>
    /// <param name="startOffset">An offset in the first segment to read.</param>
    public async IAsyncEnumerable<ExtentBatch> ReadAsync(
        long startOffset,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        IEnumerable<SegmentObjects> segments = await chain.ReadManifestAsync(backup.Name, token);
        long firstSegment = startOffset / SegmentMap.Bytes;
        foreach (SegmentObjects segment in segments.Where(segment => segment.Number >= firstSegment))
        {
            SegmentIndex index = await ReadIndexAsync(segment, token);
            SegmentBuffer buffer = new(index);
            IEnumerable<SegmentIndex.Types.Extent> loaded = await LoadAsync(segment.Number, index, buffer, token);

            long segmentOffset = segment.Number * SegmentMap.Bytes;
            foreach ((int offset, int length) in ListDataRanges(loaded))
            {
                yield return ExtentBatch.FromData(segmentOffset + offset, buffer.Slice(offset, length));
            }
        }
    }

    /// <summary>
    /// Lists the ranges of a segment that some extents cover, in bytes. Adjacent extents are joined, but no range crosses
    /// a multiple of the size of a full pack.
    /// </summary>
    private static IEnumerable<(int Offset, int Length)> ListDataRanges(IEnumerable<SegmentIndex.Types.Extent> extents)
    {
        IEnumerable<int> storedBlocks = extents.SelectMany(static extent =>
            Enumerable.Range(extent.Block, extent.Count)
        );
        foreach (IGrouping<int, int> group in storedBlocks.GroupBy(static block => block / SegmentMap.PackBlocks))
        {
            int[] blocks = [.. group];
            foreach ((int at, int count) in SegmentMap.FindRuns(blocks))
            {
                yield return (blocks[at] * SegmentMap.BlockBytes, count * SegmentMap.BlockBytes);
            }
        }
    }

    /// <summary>Reads the index of a segment. If it is damaged and skipped, the result is an empty one.</summary>
    private async Task<SegmentIndex> ReadIndexAsync(SegmentObjects segment, CancellationToken token)
    {
        try
        {
            return await chain.ReadIndexAsync(segment.Owner, segment.Number, backup.Size, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt && skipped is not null)
        {
            // Only the index says which blocks the packs hold, so the whole segment is lost.
            long offset = segment.Number * SegmentMap.Bytes;
            long length = Math.Clamp(backup.Size - offset, 0, SegmentMap.Bytes);
            skipped.Add(new LostRange(offset, length, e.Message));
            return new SegmentIndex();
        }
    }

    /// <summary>Reads the packs of a segment, and copies each block to its offset in the buffer.</summary>
    /// <returns>The extents that have been copied, in ascending order.</returns>
    private async Task<IEnumerable<SegmentIndex.Types.Extent>> LoadAsync(
        long segment,
        SegmentIndex index,
        SegmentBuffer buffer,
        CancellationToken token
    )
    {
        ConcurrentDictionary<int, bool> loadedPacks = [];
        var extentsByPack = index.Extents.GroupBy(static extent => extent.Pack);
        await BackupChain.ForEachAsync(extentsByPack, LoadPackAsync, token);
        return index.Extents.Where(extent => loadedPacks.ContainsKey(extent.Pack));

        async Task LoadPackAsync(IGrouping<int, SegmentIndex.Types.Extent> extents, CancellationToken innerToken)
        {
            try
            {
                byte[] pack = await chain.ReadPackAsync(segment, index.Packs[extents.Key], innerToken);
                buffer.Add(pack, extents);
                loadedPacks[extents.Key] = true;
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt && skipped is not null)
            {
                foreach (SegmentIndex.Types.Extent extent in extents)
                {
                    long offset = (segment * SegmentMap.Bytes) + (extent.Block * SegmentMap.BlockBytes);
                    skipped.Add(new LostRange(offset, extent.Count * SegmentMap.BlockBytes, e.Message));
                }
            }
        }
    }
}
