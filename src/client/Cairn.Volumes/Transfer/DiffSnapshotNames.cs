using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Transfer;

/// <summary>Maps snapshots to the names by which diffs refer to them, and back.</summary>
internal static class DiffSnapshotNames
{
    public const string Prefix = "snapshot-";

    /// <summary>
    /// The name of an unnamed snapshot includes its volume, because another cluster may use the same snapshot ID.
    /// </summary>
    public static string Get(string volumeId, long id, string name) =>
        name.Length > 0 ? name : $"{Prefix}{id}-{volumeId[..Math.Min(8, volumeId.Length)]}";

    /// <returns>
    /// The snapshot that a diff means, or null. It is unnamed if the diff comes from a copy of this volume.
    /// </returns>
    public static SnapshotDescription? Find(VolumeDescription volume, string name) =>
        volume.Snapshots.FirstOrDefault(s => Get(volume.Record.Id, (long)s.Id, s.Name) == name);
}
