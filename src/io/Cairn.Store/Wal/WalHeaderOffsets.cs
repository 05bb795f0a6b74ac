namespace Cairn.Store.Wal;

/// <summary>The offsets of the fields in the header of a WAL batch. <see cref="WalFormat"/> describes them.</summary>
internal static class WalHeaderOffsets
{
    public const int Magic = 0;
    public const int Checksum = 4;
    public const int Length = 8;
    public const int Count = 12;
    public const int FileNumber = 16;
    public const int FirstSequence = 24;
    public const int Salt = 32;
    public const int BlocksOffset = 40;
    public const int Reserved = 44;

    /// <summary>The checksum covers the batch from this offset to its end.</summary>
    public const int ChecksummedStart = Length;
}
