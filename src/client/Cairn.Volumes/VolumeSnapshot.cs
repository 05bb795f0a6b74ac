using System.Globalization;

namespace Cairn.Volumes;

/// <summary>A point-in-time snapshot of a volume.</summary>
public sealed record VolumeSnapshot
{
    /// <summary>
    /// The snapshot ID. It is the same for all volumes in a group snapshot, is higher than the IDs of earlier
    /// snapshots, and is never reused.
    /// </summary>
    public required long Id { get; init; }

    /// <summary>
    /// For a named snapshot, the ID with which it was created. A move to another pool changes only <see cref="Id"/>.
    /// </summary>
    public long OriginalId { get; init; }

    /// <summary>
    /// The name, which is unique among the volume's snapshots. Empty if there is none, as for scheduled snapshots.
    /// </summary>
    public string Name { get; init; } = "";

    /// <summary>The volume's metadata, with its size at the time of the snapshot.</summary>
    public required VolumeInfo Volume { get; init; }

    /// <summary>The creation time, to the second, by the monitors' clock.</summary>
    public required DateTimeOffset Created { get; init; }

    /// <summary>Whether the volume's schedule created the snapshot and will eventually remove it.</summary>
    public bool IsScheduled { get; init; }

    /// <summary>
    /// Whether a diff ends at this snapshot, so that the schedule keeps it as the base of the next diff.
    /// </summary>
    public bool IsDiffBase { get; init; }

    /// <summary>The number of clones that still depend on the snapshot.</summary>
    public int Clones { get; init; }

    /// <summary>The name, or the ID if there is no name. It identifies the snapshot in commands.</summary>
    public string Label => Name.Length > 0 ? Name : Id.ToString(CultureInfo.InvariantCulture);

    /// <summary>Returns POOL/VOLUME@LABEL.</summary>
    public override string ToString() => Volume.ToString();
}
