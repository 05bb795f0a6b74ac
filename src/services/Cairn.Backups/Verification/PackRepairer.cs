using Cairn.Backups.Format;

namespace Cairn.Backups.Verification;

/// <summary>
/// Writes damaged packs again from the snapshot of a volume's newest backup, which repairs every backup that shares them.
/// </summary>
/// <remarks>
/// A block that the backup's index still maps to a pack has the same content in its snapshot. A pack is repaired only
/// if that holds for all of its blocks. Filling the others in would give the older backups wrong data.
/// </remarks>
/// <param name="snapshot">The snapshot from which the backup was taken.</param>
internal sealed class PackRepairer(BackupChain chain, Volume snapshot, SuspectObjects suspects)
{
    /// <summary>Reads the suspect objects of one of the backup's segments, and repairs those that are damaged.</summary>
    /// <returns>False if damage remains, so that a new backup must not inherit the segment.</returns>
    public async Task<bool> TryRepairAsync(SegmentObjects segment, CancellationToken token)
    {
        if (!ChainObject.List(segment).Any(suspects.Contains))
        {
            return true;
        }

        SegmentIndex index;
        try
        {
            index = await chain.ReadIndexAsync(segment.Owner, segment.Number, snapshot.Size, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return false;
        }

        bool isIntact = true;
        foreach ((int position, SegmentIndex.Types.Pack pack) in index.Packs.Index())
        {
            if (!suspects.Contains(ChainObject.Of(segment.Number, pack)))
            {
                continue;
            }

            if (await IsReadableAsync(segment.Number, pack, token))
            {
                continue;
            }

            // The other packs are repaired even after a failure, because the older backups need them.
            SegmentIndex.Types.Extent[] extents = [.. index.Extents.Where(extent => extent.Pack == position)];
            isIntact &= await TryRewriteAsync(segment.Number, pack, extents, token);
        }

        return isIntact;
    }

    /// <summary>Whether some extents refer to each block of a pack exactly once.</summary>
    private static bool CoverPack(SegmentIndex.Types.Pack pack, SegmentIndex.Types.Extent[] extents)
    {
        IEnumerable<int> blocks = extents.SelectMany(static extent => Enumerable.Range(extent.PackBlock, extent.Count));
        return blocks.Order().SequenceEqual(Enumerable.Range(0, pack.Blocks));
    }

    private async Task<bool> IsReadableAsync(long segment, SegmentIndex.Types.Pack pack, CancellationToken token)
    {
        try
        {
            await chain.ReadPackAsync(segment, pack, token);
            return true;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return false;
        }
    }

    private async Task<bool> TryRewriteAsync(
        long segment,
        SegmentIndex.Types.Pack pack,
        SegmentIndex.Types.Extent[] extents,
        CancellationToken token
    )
    {
        if (!CoverPack(pack, extents) || snapshot.Info.IsOlderThanLoss)
        {
            return false;
        }

        byte[] data = new byte[pack.Blocks * SegmentMap.BlockBytes];
        foreach (SegmentIndex.Types.Extent extent in extents)
        {
            long offset = (segment * SegmentMap.Bytes) + (extent.Block * SegmentMap.BlockBytes);
            Memory<byte> part = data.AsMemory(
                extent.PackBlock * SegmentMap.BlockBytes,
                extent.Count * SegmentMap.BlockBytes
            );
            await snapshot.ReadAsync(offset, part, token);
        }

        // The data cannot be trusted if the snapshot has been removed by force, or has lost data, during the reads.
        await snapshot.RefreshAsync(token);
        await snapshot.RequireNoLossSinceSnapshotAsync(token);

        Func<CancellationToken, Task<int>> uploadAsync = chain.EncodePack(pack.Owner, segment, pack.Number, data);
        await uploadAsync(token);

        // The target may damage the same file again.
        return await IsReadableAsync(segment, pack, token);
    }
}
