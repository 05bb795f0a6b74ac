using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Computes the block checksums of a payload as it arrives, while the newest bytes are still in the CPU cache.
/// </summary>
internal struct BlockChecksummer(int length)
{
    private int _nextBlock;

    /// <summary>The checksums of the complete blocks.</summary>
    public uint[] Checksums { get; } = new uint[length / Crc32CCombiner.BlockBytes];

    /// <param name="received">The part of the payload that has been received so far, from its beginning.</param>
    public void Update(ReadOnlySpan<byte> received)
    {
        int completeBlocks = received.Length / Crc32CCombiner.BlockBytes;
        while (_nextBlock < completeBlocks)
        {
            ReadOnlySpan<byte> block = received.Slice(
                _nextBlock * Crc32CCombiner.BlockBytes,
                Crc32CCombiner.BlockBytes
            );
            Checksums[_nextBlock] = Crc32C.Compute(block);
            _nextBlock++;
        }
    }
}
