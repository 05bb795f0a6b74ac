using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Grpc.Core;

namespace Cairn.Cli.Hosts;

/// <summary>`cairn host disks`: one OSD of each host is asked for all disks there.</summary>
internal static class HostDisksCommand
{
    private const int HostsAtOnce = 32;

    public static Command Create()
    {
        Argument<string[]> hosts = new("host") { Description = "Only these hosts.", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> free = new("--free") { Description = "Only disks that a new OSD could have." };
        Command disks = new("disks", "Lists the disks of all hosts that have an OSD, and what is on them.") { hosts, free };
        return disks.Runs(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
            using OsdAdmins admins = new(cli.Config, cli.Time);
            List<DiskRow> rows = [];
            int code = ExitCode.Done;
            foreach (IGrouping<string, OsdId>[] some in Choose(map, cli.Get(hosts)).Chunk(HostsAtOnce))
            {
                foreach ((DiskRow[] found, string? problem) in await Task.WhenAll(
                    some.Select(host => AskAsync(admins, map, host, cancellationToken))))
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

    private static IEnumerable<IGrouping<string, OsdId>> Choose(OsdMap map, string[] wanted)
    {
        ILookup<string, OsdId> all = Enumerable.Range(0, map.Osds.Length)
            .Where(id => map.Osds[id] is not null && HostRow.NameOf(map, id) is not null)
            .ToLookup(id => HostRow.NameOf(map, id)!, static id => new OsdId(id));
        return wanted.FirstOrDefault(name => !all.Contains(name)) is { } unknown
            ? throw new CliException(ErrorCode.HostNotFound, $"no OSD is on a host '{unknown}'. There, 'cairn-osd disks' lists its disks")
            : all.Where(host => wanted.Length == 0 || wanted.Contains(host.Key)).OrderBy(static host => host.Key, StringComparer.Ordinal);
    }

    private static async Task<(DiskRow[] Disks, string? Problem)> AskAsync(
        OsdAdmins admins, OsdMap map, IGrouping<string, OsdId> host, CancellationToken cancellationToken)
    {
        if (host.Where(map.IsUp).ToArray() is not [OsdId osd, ..])
        {
            return ([], $"no OSD is up on {host.Key} that could list its disks");
        }

        try
        {
            ListDisksReply reply = await admins.Of(map, osd).ListDisksAsync(
                new ListDisksRequest(), deadline: admins.Deadline, cancellationToken: cancellationToken);
            return ([.. reply.Disks.Select(d => DiskRow.Of(host.Key, d))], null);
        }
        catch (RpcException e) when (!cancellationToken.IsCancellationRequested)
        {
            string why = e.StatusCode == StatusCode.Unimplemented ? "it runs an older program" : ErrorReport.Sentence(e);
            return ([], $"{osd} did not list the disks of {host.Key}: {why}");
        }
    }

    private static void Write(TextWriter output, List<DiskRow> rows)
    {
        TextTable table = new TextTable("HOST", "DISK", "SIZE", "CLASS", "MODEL", "SERIAL", "USE").Right(2);
        foreach (DiskRow row in rows)
        {
            table.Add(row.Host, row.Path, Units.Bytes(row.Bytes), row.DeviceClass, row.Model, row.Serial, row.Free ? "free" : row.Use);
        }

        table.Write(output);
    }
}

internal sealed record DiskRow(string Host, string Path, ulong Bytes, string DeviceClass, string Model, string Serial, string Use)
{
    public bool Free => Use.Length == 0;

    public static DiskRow Of(string host, ListDisksReply.Types.Disk disk) =>
        new(host, disk.Path, disk.Bytes, disk.DeviceClass, disk.Model, disk.Serial, disk.Use);
}
