namespace Cairn.Maps.History;

/// <summary>
/// Identifies a map by epoch and digest. A divergent history may have the same epoch, but not the same digest.
/// </summary>
public readonly record struct MapVersion(Epoch Epoch, ulong Digest)
{
    public override string ToString() => $"{Epoch} ({Digest:x16})";
}
