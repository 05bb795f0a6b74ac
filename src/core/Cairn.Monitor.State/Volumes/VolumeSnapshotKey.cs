using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>The identity of a snapshot of a volume.</summary>
public readonly record struct VolumeSnapshotKey(VolumeKey Volume, ulong Snapshot) : IComparable<VolumeSnapshotKey>
{
    /// <summary>Returns the snapshot that a clone's parent link refers to.</summary>
    public static VolumeSnapshotKey Of(VolumeParent link) => new(new VolumeKey(link.Pool, link.Id), link.Snapshot);

    public int CompareTo(VolumeSnapshotKey other)
    {
        int byVolume = Volume.CompareTo(other.Volume);
        return byVolume != 0 ? byVolume : Snapshot.CompareTo(other.Snapshot);
    }
}
