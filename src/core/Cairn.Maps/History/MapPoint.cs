namespace Cairn.Maps.History;

/// <summary>A map by its name: an epoch, which another history may have too, and the digest, which none has.</summary>
public readonly record struct MapPoint(Epoch Epoch, ulong Digest)
{
    public override string ToString() => $"{Epoch} ({Digest:x16})";
}
