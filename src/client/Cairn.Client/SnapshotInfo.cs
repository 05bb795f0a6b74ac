namespace Cairn.Client;

/// <summary>A snapshot: the objects of one or more namespaces as they were at one instant.</summary>
/// <param name="Id">
/// The snapshot's number. It is the same in all namespaces of the snapshot, higher than that of any earlier one, and
/// never reused.
/// </param>
/// <param name="Created">
/// When the snapshot was taken, to the second, by the monitors' clock. Intended for display.
/// </param>
public sealed record SnapshotInfo(long Id, DateTimeOffset Created);
