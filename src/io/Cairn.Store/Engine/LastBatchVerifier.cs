using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Verifies the last WAL batch at startup. In a single-file store, one sync makes both a batch and its bulk data
/// durable, so after a crash the batch may be on disk without the data. Such a batch was never acknowledged and is
/// discarded. All earlier batches were synced, as their successors prove.
/// </summary>
internal sealed class LastBatchVerifier
{
    private const int ReadAttempts = 3;

    /// <summary>The bulk data of the last batch that had a recorded transaction.</summary>
    private readonly List<Extent> _bulk = [];

    /// <summary>The first sequence number of that batch, which identifies it.</summary>
    private ulong _firstSequence;

    /// <summary>Records a transaction while the WAL is being read.</summary>
    public void AddTransaction(WalBatchLocation batch, IEnumerable<Extent> bulk)
    {
        if (batch.FirstSequence != _firstSequence)
        {
            _firstSequence = batch.FirstSequence;
            _bulk.Clear();
        }

        _bulk.AddRange(bulk);
    }

    /// <returns>Whether all bulk data of the last WAL batch is on disk.</returns>
    public bool IsComplete(EngineContext engine, WalBatchLocation last)
    {
        // Without a shared sync, bulk data is durable before the batch that refers to it is written.
        if (!engine.Storage.HasSharedSync)
        {
            return true;
        }

        // No transaction of the last batch was recorded, so it is a seal or it was synced before the checkpoint.
        if (last.FirstSequence != _firstSequence)
        {
            return true;
        }

        return _bulk.TrueForAll(extent => IsExtentIntact(engine, extent));
    }

    /// <summary>Erases the batch, so that a later startup does not treat it as valid.</summary>
    public static void EraseBatch(IBlockStorage storage, WalBatchLocation batch)
    {
        using IBlockFile file = storage.Open(batch.File.Name, create: false);
        using var zeroes = new AlignedBuffer(IBlockFile.BlockSize);
        zeroes.Span.Clear();
        file.Write(batch.Position, zeroes.Span);
        file.Sync();
    }

    private static bool IsExtentIntact(EngineContext engine, Extent extent)
    {
        int offsetInBlock = extent.Position % IBlockFile.BlockSize;
        using var buffer = new AlignedBuffer(AlignedBuffer.RoundUp(offsetInBlock + extent.StoredLength));
        if (!TryRead(engine, extent.Slot, extent.Position - offsetInBlock, buffer.Span))
        {
            // The disk has failed at the data's location, but not at the batch's.
            return false;
        }

        uint[] checksums = ExtentLayout.ComputeChecksums(buffer.Span.Slice(offsetInBlock, extent.StoredLength));
        return extent.Checksums.SequenceEqual(checksums);
    }

    private static bool TryRead(EngineContext engine, int slot, int position, Span<byte> blocks)
    {
        for (int attempt = 0; attempt < ReadAttempts; attempt++)
        {
            try
            {
                engine.Segments.GetFile(slot).Read(position, blocks);
                return true;
            }
            catch (IOException)
            {
                // The error may be transient, so the read is repeated a few times.
            }
        }

        return false;
    }
}
