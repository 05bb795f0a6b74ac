using System.Globalization;

namespace Cairn.Volumes;

/// <summary>A volume as it was at an instant.</summary>
public sealed record VolumeSnapshot
{
    /// <summary>
    /// Its number: the same in all volumes that were kept at that instant, higher than those of earlier ones, never used again.
    /// </summary>
    public required long Id { get; init; }

    /// <summary>The name is unique among the volume's snapshots. It is empty if there is none, as for scheduled snapshots.</summary>
    public string Name { get; init; } = "";

    /// <summary>The volume, with the size that it had.</summary>
    public required VolumeInfo Volume { get; init; }

    /// <summary>The time of creation, to the second, by the monitors' clock.</summary>
    public required DateTimeOffset Created { get; init; }

    /// <summary>Whether the volume's schedule made the snapshot, and will remove it in time.</summary>
    public bool IsScheduled { get; init; }

    /// <summary>The number of clones that still depend on the snapshot.</summary>
    public int Clones { get; init; }

    /// <summary>Identifies the snapshot in commands: it is the name, or else the number.</summary>
    public string Label => Name.Length > 0 ? Name : Id.ToString(CultureInfo.InvariantCulture);

    /// <summary>Pool, volume and label.</summary>
    public override string ToString() => Volume.ToString();
}

/// <summary>How much space a snapshot takes.</summary>
/// <param name="Snapshot">Which.</param>
/// <param name="HeldBytes">The data that only this snapshot has. Removing the snapshot frees this much in each replica.</param>
public sealed record SnapshotUsage(VolumeSnapshot Snapshot, long HeldBytes);
