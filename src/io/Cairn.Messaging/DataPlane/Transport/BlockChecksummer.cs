using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Computes the block checksums of a payload as it arrives, while the newest bytes are still in the CPU cache.
/// </summary>
internal struct BlockChecksummer(int length)
{
    private int _done;

    /// <summary>The checksums of the complete blocks.</summary>
    public uint[] Checksums { get; } = new uint[length / Crc32CCombiner.BlockBytes];

    /// <param name="received">The part of the payload that has been received so far, from its beginning.</param>
    public void Update(ReadOnlySpan<byte> received)
    {
        for (; (_done + 1) * Crc32CCombiner.BlockBytes <= received.Length; _done++)
        {
            Checksums[_done] = Crc32C.Compute(
                received.Slice(_done * Crc32CCombiner.BlockBytes, Crc32CCombiner.BlockBytes)
            );
        }
    }
}
