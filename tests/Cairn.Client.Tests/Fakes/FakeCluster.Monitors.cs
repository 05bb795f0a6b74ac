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
            OsdMap next = CreateNextMap(map => Apply(map, command, snapshotId));
            Publish(next);
            return new CommandResult { Snapshot = snapshotId, Epoch = next.Epoch.Value };
        }
    }

    private static OsdMap Apply(OsdMap map, Command command, ulong snapshotId)
    {
        if (command.SnapshotCreate is { } create)
        {
            Snapshot snapshot = new(snapshotId, CreatedUnixMs);
            foreach (NamespaceId id in create.Namespaces.Select(ToNamespaceId))
            {
                SnapshotSet existing = map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
                map = map with { Snapshots = map.Snapshots.SetItem(id, existing.With(snapshot)) };
            }

            return map with
            {
                NewestSnapshot = snapshotId,
            };
        }

        if (command.SnapshotRemove is { } remove)
        {
            SnapshotSet existing = map.GetSnapshots(remove.Namespace.Pool, remove.Namespace.Namespace);
            SnapshotSet remaining = existing.Without(remove.Snapshots.ToHashSet());
            return map with { Snapshots = map.Snapshots.SetItem(ToNamespaceId(remove.Namespace), remaining) };
        }

        return map;
    }

    private static NamespaceId ToNamespaceId(NamespaceName name) => new(name.Pool, name.Namespace);
}
