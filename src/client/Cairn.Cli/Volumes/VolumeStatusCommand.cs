using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume status`: shows who has a volume open. It needs only the monitors.</summary>
internal static class VolumeStatusCommand
{
    public static Command Create()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        return new Command("status", "Show the clients of a volume and its snapshots, the lock owner, and any unfinished operation.")
        {
            path,
        }.WithAction(async (cli, ct) =>
        {
            await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(CairnClient.ConnectAsync(cli.ClientOptions, ct));
            VolumePool volumes = await VolumePool.OpenAsync(client, cli.Get(path).Pool, ct);
            VolumeInfo volume = await volumes.GetAsync(cli.Get(path).Name, ct);
            VolumeStatusView view = VolumeStatusView.From(
                volume,
                VolumeView.GetPoolIoStatus(client.Map, volume.Pool),
                volumes.GetLockOwners(volume),
                await volumes.Snapshots.ListAsync(volume, ct));
            cli.Show(view, view.Write);
        });
    }
}

/// <summary>The use of a volume, for display.</summary>
/// <param name="Lock">"strict" or "takeover".</param>
/// <param name="LockOwners">The writers in the map. A dead process stays there until another writer takes over.</param>
internal sealed record VolumeStatusView(
    string Volume, string State, string Lock, IReadOnlyList<string> LockOwners, IReadOnlyList<VolumeUserView> Users)
{
    /// <param name="poolState">See <see cref="VolumeView.GetPoolIoStatus"/>.</param>
    public static VolumeStatusView From(
        VolumeInfo volume, string poolState, IEnumerable<NamespaceLockOwner> owners, IReadOnlyList<VolumeSnapshot> snapshots) => new(
        volume.ToString(),
        VolumeView.GetState(volume, poolState),
        VolumeView.GetLockMode(volume),
        [.. owners.Select(static o => $"{o.Entity} on {o.Host} since {UnitFormatter.FormatTimestamp(o.Since.ToUnixTimeMilliseconds())}")],
        [
            .. volume.Users.OrderBy(static u => u.Since).Select(u => new VolumeUserView(
                u.Host,
                u.Entity,
                u.Process,
                u.Since.ToUnixTimeMilliseconds(),
                u.SnapshotId == 0 ? null : snapshots.FirstOrDefault(s => s.Id == u.SnapshotId)?.Label ?? "(temporary)",
                u.RunsOperation ? "operation" : u.OwnsLock ? "writer" : u.IsWritable ? "read-write" : "read-only")),
        ]);

    public void Write(TextWriter output)
    {
        output.WriteLine($"volume  {Volume}");
        output.WriteLine($"state   {State}");
        output.WriteLine($"lock    {Lock}, {(LockOwners.Count == 0 ? "not held" : $"held by {string.Join(", ", LockOwners)}")}");
        if (Users.Count == 0)
        {
            output.WriteLine("open    no");
            return;
        }

        TextTable table = new("HOST", "CLIENT", "PROCESS", "SINCE", "SNAPSHOT", "MODE");
        foreach (VolumeUserView user in Users)
        {
            table.AddRow(
                user.Host, user.Entity, user.Process, UnitFormatter.FormatTimestamp(user.SinceUnixMs), user.Snapshot ?? "-", user.Mode);
        }

        output.WriteLine();
        table.Write(output);
    }
}

/// <summary>A process that has a volume open.</summary>
/// <param name="Snapshot">The snapshot that it has open, or null for the volume itself.</param>
/// <param name="Mode">"read-only", "read-write", "writer" if it owns the lock, or "operation" if it runs the unfinished operation.</param>
internal sealed record VolumeUserView(string Host, string Entity, string Process, long SinceUnixMs, string? Snapshot, string Mode);
