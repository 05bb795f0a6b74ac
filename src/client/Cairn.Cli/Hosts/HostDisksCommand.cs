using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Grpc.Core;

namespace Cairn.Cli.Hosts;

/// <summary>`cairn host disks`: queries one OSD on each host for all of that host's disks.</summary>
internal static class HostDisksCommand
{
    private const int MaxConcurrentHosts = 32;

    public static Command Create()
    {
        Argument<string[]> hosts = new("host") { Description = "Show only these hosts.", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> free = new("--free") { Description = "Show only disks that are available for a new OSD." };
        Command disks = new("disks", "List the disks of all OSD hosts, and show whether each disk is in use or available.") { hosts, free };
        return disks.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            List<DiskRow> rows = [];
            int code = ExitCode.Success;
            foreach (IGrouping<string, OsdId>[] batch in SelectHosts(map, cli.Get(hosts)).Chunk(MaxConcurrentHosts))
            {
                foreach ((DiskRow[] found, string? problem) in await Task.WhenAll(
                    batch.Select(host => QueryHostAsync(admins, map, host, cancellationToken))))
                {
                    rows.AddRange(found.Where(disk => disk.Free || !cli.Get(free)));
                    if (problem is not null)
                    {
                        await cli.Error.WriteLineAsync($"cairn: {problem}");
                        code = ExitCode.Failed;
                    }
                }
            }

            cli.Show<IReadOnlyList<DiskRow>>(rows, output => Write(output, rows));
            return code;
        });
    }

    private static IEnumerable<IGrouping<string, OsdId>> SelectHosts(OsdMap map, string[] names)
    {
        ILookup<string, OsdId> all = Enumerable.Range(0, map.Osds.Length)
            .Where(id => map.Osds[id] is not null && HostRow.GetHostName(map, id) is not null)
            .ToLookup(id => HostRow.GetHostName(map, id)!, static id => new OsdId(id));
        return names.FirstOrDefault(name => !all.Contains(name)) is { } unknown
            ? throw new CliException(
                ErrorCode.HostNotFound, $"no OSD found on host '{unknown}'; to list its disks, run 'cairn-osd disks' on that host")
            : all.Where(host => names.Length == 0 || names.Contains(host.Key)).OrderBy(static host => host.Key, StringComparer.Ordinal);
    }

    private static async Task<(DiskRow[] Disks, string? Problem)> QueryHostAsync(
        OsdAdminClients admins, OsdMap map, IGrouping<string, OsdId> host, CancellationToken cancellationToken)
    {
        if (host.Where(map.IsUp).ToArray() is not [OsdId osd, ..])
        {
            return ([], $"cannot list the disks of {host.Key}: none of its OSDs is up");
        }

        try
        {
            ListDisksReply reply = await admins.GetClient(map, osd).ListDisksAsync(
                new ListDisksRequest(), deadline: admins.Deadline, cancellationToken: cancellationToken);
            return ([.. reply.Disks.Select(d => DiskRow.From(host.Key, d))], null);
        }
        catch (RpcException e) when (!cancellationToken.IsCancellationRequested)
        {
            string reason = e.StatusCode == StatusCode.Unimplemented
                ? "the OSD is running an older release"
                : ErrorPrinter.FormatMessage(e);
            return ([], $"cannot list the disks of {host.Key} through {osd}: {reason}");
        }
    }

    private static void Write(TextWriter output, List<DiskRow> rows)
    {
        TextTable table = new TextTable("HOST", "DISK", "SIZE", "CLASS", "MODEL", "SERIAL", "USE").AlignRight(2);
        foreach (DiskRow row in rows)
        {
            table.AddRow(row.Host, row.Path, UnitFormatter.FormatBytes(row.Bytes), row.DeviceClass, row.Model, row.Serial,
                row.Free ? "free" : row.Use);
        }

        table.Write(output);
    }
}

internal sealed record DiskRow(string Host, string Path, ulong Bytes, string DeviceClass, string Model, string Serial, string Use)
{
    public bool Free => Use.Length == 0;

    public static DiskRow From(string host, ListDisksReply.Types.Disk disk) =>
        new(host, disk.Path, disk.Bytes, disk.DeviceClass, disk.Model, disk.Serial, disk.UnavailableReason);
}
