using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State;

/// <summary>
/// The monitors' state for an OSD that is not part of the map, because OSDs and clients do not need it.
/// </summary>
public sealed record OsdRecord
{
    public static OsdRecord None { get; } = new();

    /// <summary>When the OSD was marked down, or 0 while it is up.</summary>
    public long DownSinceUnixMs { get; init; }

    /// <summary>
    /// Whether the OSD was last marked down by <c>osd down</c>, which says nothing about the health of its disk.
    /// </summary>
    public bool DownByCommand { get; init; }

    /// <summary>
    /// The times within the flap period at which the OSD was marked down as unresponsive, in ascending order. Clean
    /// stops and crashes are not included.
    /// </summary>
    public ImmutableArray<long> FlapDownsUnixMs { get; init; } = [];

    /// <summary>The time before which the OSD is not allowed to boot.</summary>
    public long BootDelayedUntilUnixMs { get; init; }

    /// <summary>When the monitors last returned the OSD to service after its disk had been slow, or 0.</summary>
    public long SlowDiskRestoredUnixMs { get; init; }

    /// <summary>The weight to restore when the OSD is marked in again.</summary>
    public uint WeightBeforeOut { get; init; }

    /// <summary>Identifies the process that booted last.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>The feature level that the OSD announced when it booted, or 0 if it announced none.</summary>
    public uint FeatureLevel { get; init; }

    /// <summary>Whether the OSD has its own noout flag, so that it stays in no matter how long it is down.</summary>
    public bool NoOut { get; init; }

    /// <summary>
    /// Whether the OSD's host is in maintenance. The OSD stays in, but is treated as down when deciding whether others
    /// can be stopped.
    /// </summary>
    public bool InMaintenance { get; init; }

    /// <summary>
    /// The disk that the OSD last booted from. It identifies the disk to pull after it has disappeared from its host.
    /// </summary>
    public OsdDisk? Disk { get; init; }

    /// <summary>The client that created the OSD, or an empty string if it is unknown.</summary>
    public string CreatedBy { get; init; } = "";

    /// <summary>
    /// The host whose key created the OSD, or an empty string if another kind of key did. The OSD can enter the CRUSH
    /// map only under that host.
    /// </summary>
    public string Host { get; init; } = "";

    /// <summary>
    /// The host that the OSD named at its last boot, if the CRUSH map had it elsewhere. Otherwise an empty string.
    /// </summary>
    public string ClaimedHost { get; init; } = "";

    public bool Equals(OsdRecord? other) =>
        other is not null
        && DownSinceUnixMs == other.DownSinceUnixMs
        && BootDelayedUntilUnixMs == other.BootDelayedUntilUnixMs
        && SlowDiskRestoredUnixMs == other.SlowDiskRestoredUnixMs
        && WeightBeforeOut == other.WeightBeforeOut
        && Incarnation == other.Incarnation
        && FeatureLevel == other.FeatureLevel
        && NoOut == other.NoOut
        && InMaintenance == other.InMaintenance
        && Equals(Disk, other.Disk)
        && CreatedBy == other.CreatedBy
        && Host == other.Host
        && ClaimedHost == other.ClaimedHost
        && DownByCommand == other.DownByCommand
        && FlapDownsUnixMs.AsSpan().SequenceEqual(other.FlapDownsUnixMs.AsSpan());

    public override int GetHashCode() => HashCode.Combine(DownSinceUnixMs, BootDelayedUntilUnixMs, Incarnation);
}
