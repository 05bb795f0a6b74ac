using Cairn.Common;
using Cairn.Common.Checksums;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Computes the checksums of a payload's blocks while it arrives. The newest bytes are still in the processor's cache then.
/// </summary>
internal struct BlockSummer(int length)
{
    private int _done;

    /// <summary>The checksums of the whole blocks.</summary>
    public uint[] Sums { get; } = new uint[length / Crc32CBlocks.BlockBytes];

    /// <param name="have">The payload from its beginning, as far as it has arrived.</param>
    public void Take(ReadOnlySpan<byte> have)
    {
        for (; (_done + 1) * Crc32CBlocks.BlockBytes <= have.Length; _done++)
        {
            Sums[_done] = Crc32C.Compute(have.Slice(_done * Crc32CBlocks.BlockBytes, Crc32CBlocks.BlockBytes));
        }
    }
}
