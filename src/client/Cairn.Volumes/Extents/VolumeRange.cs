namespace Cairn.Volumes.Extents;

/// <summary>A range of bytes in a volume. It is empty unless its end, which is exclusive, is after its start.</summary>
internal readonly record struct VolumeRange(long Start, long End)
{
    public bool IsEmpty => Start >= End;

    public long Length => End - Start;
}
