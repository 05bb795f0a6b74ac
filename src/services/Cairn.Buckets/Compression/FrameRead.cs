namespace Cairn.Buckets.Compression;

/// <summary>What a read needs from one frame.</summary>
/// <param name="Offset">The start of the encoded bytes to fetch.</param>
/// <param name="Length">Their number. A compressed frame is fetched whole, and a raw one only as far as needed.</param>
/// <param name="PlainBytes">The size of the fetched bytes after decompression.</param>
/// <param name="Wanted">The part of those plain bytes that has been requested.</param>
internal readonly record struct FrameRead(long Offset, int Length, int PlainBytes, Range Wanted)
{
    public bool IsRaw => Length == PlainBytes;

    public long End => Offset + Length;
}
