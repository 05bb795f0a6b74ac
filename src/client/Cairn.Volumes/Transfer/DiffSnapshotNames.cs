using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Transfer;

/// <summary>Maps snapshots to the names by which diffs refer to them, and back.</summary>
internal static class DiffSnapshotNames
{
    public const string Prefix = "snapshot-";

    private const int VolumeIdChars = 8;

    /// <summary>
    /// Returns the name of a snapshot in a diff. For an unnamed snapshot, it includes the start of the volume's ID,
    /// because another cluster may use the same snapshot ID.
    /// </summary>
    public static string Get(string volumeId, long id, string name)
    {
        if (name.Length > 0)
        {
            return name;
        }

        string shortVolumeId = volumeId[..Math.Min(VolumeIdChars, volumeId.Length)];
        return $"{Prefix}{id}-{shortVolumeId}";
    }

    /// <returns>
    /// The snapshot that a diff refers to, or null. It can be unnamed if the diff comes from a copy of this volume.
    /// </returns>
    public static SnapshotDescription? Find(VolumeDescription volume, string name) =>
        volume.Snapshots.FirstOrDefault(s => Get(volume.Record.Id, (long)s.Id, s.Name) == name);
}
