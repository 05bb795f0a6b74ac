using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Client.Tests.Fakes;

/// <summary>Simulates the monitors' snapshot commands. Changes are visible to all parties immediately.</summary>
internal sealed partial class FakeCluster : IMonitorCommandClient
{
    private static readonly long CreatedUnixMs = new DateTimeOffset(
        2026,
        1,
        1,
        0,
        0,
        0,
        TimeSpan.Zero
    ).ToUnixTimeMilliseconds();

    private readonly Lock _commands = new();

    public Task RefreshAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken = default) =>
        Task.FromResult(Execute(command));

    private CommandResult Execute(Command command)
    {
        lock (_commands)
        {
            ulong snapshotId = Map.NewestSnapshot + 1;
            OsdMap next = CreateNextMap(map =>
                command switch
                {
                    { SnapshotCreate: { } create } => map with
                    {
                        NewestSnapshot = snapshotId,
                        Snapshots = map.Snapshots.SetItems(
                            create
                                .Namespaces.Select(ToNamespaceId)
                                .Select(id =>
                                    KeyValuePair.Create(
                                        id,
                                        map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty)
                                            .With(new Snapshot(snapshotId, CreatedUnixMs))
                                    )
                                )
                        ),
                    },
                    { SnapshotRemove: { } remove } => map with
                    {
                        Snapshots = map.Snapshots.SetItem(
                            ToNamespaceId(remove.Namespace),
                            GetLiveSnapshots(remove.Namespace).Without(remove.Snapshots.ToHashSet())
                        ),
                    },
                    _ => map,
                }
            );
            Publish(next);
            return new CommandResult { Snapshot = snapshotId, Epoch = next.Epoch.Value };
        }
    }

    private SnapshotSet GetLiveSnapshots(NamespaceName name) => Map.GetSnapshots(name.Pool, name.Namespace);

    private static NamespaceId ToNamespaceId(NamespaceName name) => new(name.Pool, name.Namespace);
}
