namespace Cairn.Client.Snapshots;

/// <summary>
/// The caller's own commands to the monitors, which replace those of <see cref="SnapshotCoordinator"/>.
/// </summary>
/// <param name="Create">Has the monitors create a snapshot, and returns its number.</param>
/// <param name="Discard">Removes a snapshot that turned out not to be consistent.</param>
internal sealed record CustomSnapshotCommands(
    Func<CancellationToken, Task<long>> Create,
    Func<long, CancellationToken, Task> Discard
);
