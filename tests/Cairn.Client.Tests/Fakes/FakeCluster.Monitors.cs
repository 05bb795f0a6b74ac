using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Client.Tests.Fakes;

/// <summary>Simulates the monitors' snapshot commands. Changes are visible to all parties immediately.</summary>
internal sealed partial class FakeCluster : IMonitorCommandClient
{
    private readonly Lock _commands = new();

    /// <summary>The clock that timestamps snapshots.</summary>
    public Func<DateTimeOffset> Now { get; set; } = static () => new DateTimeOffset(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);

    /// <summary>Intercepts a command. It is executed when the test calls the supplied function.</summary>
    public Func<Command, Func<CommandResult>, Task<CommandResult>> InterceptCommand { get; set; } =
        static (_, carryOut) => Task.FromResult(carryOut());

    public Task RefreshAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken = default) =>
        InterceptCommand(command, () => Execute(command));

    private CommandResult Execute(Command command)
    {
        lock (_commands)
        {
            ulong snapshotId = Map.NewestSnapshot + 1;
            OsdMap next = CreateNextMap(map => command switch
            {
                { SnapshotCreate: { } create } => map with
                {
                    NewestSnapshot = snapshotId,
                    Snapshots = map.Snapshots.SetItems(create.Namespaces.Select(ToNamespaceId).Select(id => KeyValuePair.Create(
                        id,
                        map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty).With(
                            new Snapshot(snapshotId, Now().ToUnixTimeMilliseconds()))))),
                },
                { SnapshotRemove: { } remove } => map with
                {
                    Snapshots = map.Snapshots.SetItem(
                        ToNamespaceId(remove.Namespace), GetLiveSnapshots(remove.Namespace).Without(remove.Snapshots.ToHashSet())),
                },
                { SnapshotScheduleSet: { } set } => map with
                {
                    SnapshotSchedules = map.SnapshotSchedules.SetItem(
                        ToNamespaceId(set.Namespace),
                        new SnapshotSchedule(ToNamespaceId(set.Namespace), [.. set.Rules.Select(SnapshotScheduleCodec.FromWire)])),
                },
                _ => map,
            });
            if (command.SnapshotDetach is { } adopt && !GetLiveSnapshots(adopt.Namespace).Contains(adopt.Snapshot))
            {
                throw new CommandRefusedException(new CommandResult { Status = CommandStatus.NotFound, Message = "no such snapshot" });
            }

            Publish(next);
            return new CommandResult { Snapshot = snapshotId, Epoch = next.Epoch.Value };
        }
    }

    private SnapshotSet GetLiveSnapshots(NamespaceName name) => Map.GetSnapshots(name.Pool, name.Namespace);

    private static NamespaceId ToNamespaceId(NamespaceName name) => new(name.Pool, name.Namespace);
}
