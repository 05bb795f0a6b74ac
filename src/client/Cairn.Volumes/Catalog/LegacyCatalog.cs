using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// Answers queries from a pool's volume directory while the cluster is being upgraded and the monitors do not own the catalog yet. It
/// supports what a guest needs, so that hosts can be upgraded in any order. The handles are registered as soon as the upgrade is complete.
/// </summary>
internal static class LegacyCatalog
{
    private const int PageEntries = 1000;

    public static async Task<VolumeReply> AnswerAsync(CairnClient client, VolumeCommand command, CancellationToken cancellationToken)
    {
        VolumeReply reply = new() { VerifiedEpoch = (uint)client.Epoch };
        switch (command.ActionCase)
        {
            case VolumeCommand.ActionOneofCase.Close:
                break;
            case VolumeCommand.ActionOneofCase.Heartbeat:
                foreach (HandleReport handle in command.Heartbeat.Handles.Where(static h => h.Snapshot == 0))
                {
                    reply.Handles.Add(await CheckAsync(client, handle, cancellationToken).NoContext());
                }

                break;
            case VolumeCommand.ActionOneofCase.List when !command.List.Trash:
                reply.Volumes.AddRange((await ReadAsync(client, command.Volumes[0].Pool, cancellationToken).NoContext())
                    .Select(static v => new VolumeDescription { Pool = v.Pool, Record = v.Record, Damage = v.Record.Damage }));
                break;
            case VolumeCommand.ActionOneofCase.Describe or VolumeCommand.ActionOneofCase.Open when command.Volumes is [var target]:
                await client.RefreshMapAsync(cancellationToken).NoContext();
                reply.Volumes.Add(await DescribeAsync(client, target, cancellationToken).NoContext());
                (reply.Snapshot, reply.OpenedVersion) = command.Open is null ? default : Open(reply.Volumes[0], command.Snapshot);
                break;
            default:
                throw new VolumeException(
                    ErrorCode.UpgradeRequired,
                    "cannot manage volumes until all monitors and OSDs are upgraded (see 'cairn versions'); volumes can still be used");
        }

        return reply;
    }

    private static (ulong Snapshot, ulong OpenedVersion) Open(VolumeDescription volume, string label)
    {
        VolumeRecord record = volume.Record;
        return volume.Damage.Length > 0
            ? throw new VolumeException(ErrorCode.VolumeDamaged, $"volume '{record.Name}' is damaged: {volume.Damage}")
            : label.Length == 0 && record.IsInconsistent
                ? throw new VolumeException(ErrorCode.VolumeRestoring, $"volume '{record.Name}' is being restored")
            : label.Length == 0 ? (0, record.ValidFrom)
            : (volume.Snapshots.FirstOrDefault(s => s.Name == label || s.Id.ToString(CultureInfo.InvariantCulture) == label)?.Id
                ?? throw new VolumeNotFoundException($"volume '{record.Name}' has no snapshot '{label}'", ErrorCode.SnapshotNotFound), 0);
    }

    private static async Task<HandleStatus> CheckAsync(CairnClient client, HandleReport handle, CancellationToken cancellationToken)
    {
        IReadOnlyDictionary<string, byte[]> entries = await client.OpenPool(handle.Volume.Pool)
            .GetOmapAsync(VolumeDirectory.ObjectName, [VolumeDirectory.GetRecordKey(handle.Volume.Id)], cancellationToken).NoContext();
        VolumeRecord? record = VolumeDirectory.Decode(handle.Volume.Pool, entries).FirstOrDefault()?.Record;
        return record is { Damage.Length: 0, IsInconsistent: false } && record.ValidFrom <= handle.OpenedVersion
            ? new HandleStatus { Number = handle.Number, Record = record }
            : new HandleStatus { Number = handle.Number, Invalid = "the volume was removed or restored after it was opened" };
    }

    private static async Task<VolumeDescription> DescribeAsync(CairnClient client, VolumeTarget target, CancellationToken cancellationToken)
    {
        VolumeState volume = (await ReadAsync(client, target.Pool, cancellationToken).NoContext())
            .FirstOrDefault(v => target.Id.Length > 0 ? v.Record.Id == target.Id : v.Record.Name == target.Name)
            ?? throw new VolumeNotFoundException(
                $"volume '{target.Name}' does not exist in pool '{client.OpenPool(target.Pool).PoolName}'");
        VolumeDescription description = new() { Pool = target.Pool, Record = volume.Record, Damage = volume.Record.Damage };
        PoolContext objects = ObjectNames.GetContext(client.OpenPool(target.Pool), volume.Record.Id);
        description.Snapshots.AddRange(objects.GetSnapshots().Select(s => new SnapshotDescription
        {
            Id = (ulong)s.Id,
            Name = volume.Snapshots.FirstOrDefault(r => r.Snapshot == (ulong)s.Id)?.Name ?? "",
            CreatedUnixMs = s.Created.ToUnixTimeMilliseconds(),
        }));

        // Only the writers are known, by their locks.
        description.Handles.AddRange(objects.GetLock().Owners.Select(static o => new VolumeHandle
        {
            Entity = o.Entity,
            Client = new VolumeClientInfo { Id = o.ClientId, Host = o.Host, Process = "unknown" },
            Writable = true,
            Endpoint = o.Endpoint,
            SinceUnixMs = o.Since.ToUnixTimeMilliseconds(),
        }));

        // Any client of the clone's pool could have forged the record, so a parent in another pool must list the clone as its child. A
        // clone cannot be opened if an ancestor that it needs is omitted.
        for (VolumeState child = volume; child.Record.Parent is { } link && description.Ancestors.Count < VolumeRecord.MaxAncestors;)
        {
            IReadOnlyList<VolumeState> candidates = await ReadAsync(client, link.Pool, cancellationToken).NoContext();
            VolumeState? parent = candidates.FirstOrDefault(v => v.Record.Id == link.Id);
            bool ListsChild(SnapshotRecord s) =>
                s.Snapshot == link.Snapshot && s.Children.Any(c => c.Pool == child.Pool && c.Id == child.Record.Id);
            if (parent is not { Record.Damage.Length: 0 } || parent.Record.ObjectSize != child.Record.ObjectSize
                || (link.Pool != child.Pool && !parent.Snapshots.Any(ListsChild)))
            {
                break;
            }

            description.Ancestors.Add((child = parent).Record);
        }

        return description;
    }

    private static async Task<IReadOnlyList<VolumeState>> ReadAsync(CairnClient client, long pool, CancellationToken cancellationToken)
    {
        List<KeyValuePair<string, byte[]>> entries = [];
        try
        {
            for (OmapPage page = new([], More: true); page.More; entries.AddRange(page.Entries))
            {
                page = await client.OpenPool(pool).GetOmapRangeAsync(
                    VolumeDirectory.ObjectName, entries.Count == 0 ? null : entries[^1].Key, PageEntries, cancellationToken).NoContext();
            }
        }
        catch (Exception e) when (e is ObjectNotFoundException or PoolNotFoundException)
        {
            // It has no volumes.
        }

        return VolumeDirectory.Decode(pool, entries);
    }
}
