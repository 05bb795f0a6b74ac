using System.Collections.Immutable;

namespace Cairn.Monitor.State;

/// <summary>What the monitors know of an OSD beyond the map: nothing that OSDs or clients need.</summary>
public sealed record OsdRecord
{
    public static OsdRecord None { get; } = new();

    /// <summary>When it was marked down; 0 while up.</summary>
    public long DownSinceUnixMs { get; init; }

    /// <summary>
    /// The times within the flap period when the OSD was marked down for not answering, ascending. Stops and crashes don't count.
    /// </summary>
    public ImmutableArray<long> FlapDownsUnixMs { get; init; } = [];

    /// <summary>The OSD may not boot before this time.</summary>
    public long HoldUntilUnixMs { get; init; }

    /// <summary>The weight to restore when the OSD is marked in again.</summary>
    public uint WeightBeforeOut { get; init; }

    /// <summary>Identifies the process that booted last.</summary>
    public ulong Incarnation { get; init; }

    /// <summary>
    /// The newest version of the cluster's rules that its program understands, as it said when it booted. 0: it has not said.
    /// </summary>
    public uint Rules { get; init; }

    /// <summary>Whether the OSD has its own noout flag, so that it stays in however long it is down.</summary>
    public bool NoOut { get; init; }

    /// <summary>
    /// Whether the OSD's host is in maintenance. The OSD stays in, but counts as gone when deciding whether others may stop.
    /// </summary>
    public bool InMaintenance { get; init; }

    public bool Equals(OsdRecord? other) =>
        other is not null && DownSinceUnixMs == other.DownSinceUnixMs && HoldUntilUnixMs == other.HoldUntilUnixMs
        && WeightBeforeOut == other.WeightBeforeOut && Incarnation == other.Incarnation && Rules == other.Rules
        && NoOut == other.NoOut && InMaintenance == other.InMaintenance
        && FlapDownsUnixMs.AsSpan().SequenceEqual(other.FlapDownsUnixMs.AsSpan());

    public override int GetHashCode() => HashCode.Combine(DownSinceUnixMs, HoldUntilUnixMs, Incarnation);
}
