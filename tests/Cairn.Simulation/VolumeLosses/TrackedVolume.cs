using Cairn.Monitor.State.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>The model of a volume and its snapshots, which follows the volume when it is moved.</summary>
internal sealed class TrackedVolume(VolumeKey key, string name, ContentModel content)
{
    public VolumeKey Key { get; set; } = key;

    public string Name => name;

    public ContentModel Content => content;

    /// <summary>The snapshots by their original IDs, which a move preserves for those that have a name.</summary>
    public Dictionary<ulong, ContentModel> Snapshots { get; } = [];

    /// <summary>The image outside the cluster that is kept up to date with the changed extents, if there is one.</summary>
    public ExternalImage? Backup { get; set; }

    /// <summary>The result of applying all diffs that <see cref="Replica"/> has imported.</summary>
    public ExternalImage? Exported { get; set; }

    /// <summary>The volume that imports this one's chain of diffs.</summary>
    public TrackedVolume? Replica { get; set; }

    /// <summary>The time at which the chain of diffs began. A loss in the replica since then may end it.</summary>
    public long ReplicaCreatedUs { get; set; }

    public TrackedVolume? Standby { get; set; }

    /// <summary>Whether a synchronization has been attempted, after which the volume cannot simply be removed.</summary>
    public bool IsMirrored { get; set; }

    /// <summary>Whether the last import into this replica or standby has failed, and has been undone at best.</summary>
    public bool IsOutOfDate { get; set; }

    public override string ToString() => $"{Key.Pool}/{name}";
}
