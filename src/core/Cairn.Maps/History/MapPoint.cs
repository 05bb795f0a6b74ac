namespace Cairn.Maps.History;

/// <summary>Identifies a map by epoch and digest. Another history may have the same epoch, but not the same digest.</summary>
public readonly record struct MapPoint(Epoch Epoch, ulong Digest)
{
    public override string ToString() => $"{Epoch} ({Digest:x16})";
}
