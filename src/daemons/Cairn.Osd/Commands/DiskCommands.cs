using System.CommandLine;
using System.Globalization;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Disks;
using Cairn.Security;
using Cairn.Store.Tools;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Commands;

/// <summary>The commands of <c>cairn-osd</c> that list, identify and wipe the disks of this host.</summary>
internal static class DiskCommands
{
    /// <summary>
    /// The client name to use. A host that joined with a token has its own client key instead of the administrator's.
    /// </summary>
    private static string ClientName =>
        $"client.{(Environment.GetEnvironmentVariable("CAIRN_ID") is { Length: > 0 } id ? id : "admin")}";

    /// <param name="guard">Runs a command, and converts its exceptions into an error message and an exit code.</param>
    public static Command CreateListCommand(Option<string> conf, Func<Func<Task<int>>, Task<int>> guard)
    {
        Option<bool> free = new("--free") { Description = "Print only the paths of disks available for new OSDs." };
        Option<bool> encoded = new("--encoded")
        {
            Description = "Write the list in the binary format that OSDs read from cairn-disks.socket.",
            Hidden = true,
        };
        Command list = new("disks", "List the disks on this host and their contents.") { conf, free, encoded };
        list.SetAction(
            (parsed, _) =>
                guard(() =>
                {
                    // Administrators list the disks before the host belongs to a cluster.
                    bool hasCluster =
                        parsed.GetResult(conf) is { Implicit: false } || File.Exists(parsed.GetValue(conf));
                    Guid fsid = hasCluster
                        ? KnownOptions.LoadConfig(parsed.GetValue(conf), ClientName).Fsid
                        : Guid.Empty;
                    List<ListDisksReply.Types.Disk> disks = DiskInventory.CreateForLocalHost(fsid).List();
                    if (parsed.GetValue(encoded))
                    {
                        using Stream output = Console.OpenStandardOutput();
                        new ListDisksReply { Disks = { disks } }.WriteDelimitedTo(output);
                        return Task.FromResult(0);
                    }

                    foreach (ListDisksReply.Types.Disk disk in disks)
                    {
                        if (!parsed.GetValue(free))
                        {
                            string use = disk.UnavailableReason.Length > 0 ? disk.UnavailableReason : "free";
                            Console.WriteLine(
                                string.Create(
                                    CultureInfo.InvariantCulture,
                                    $"{disk.Path, -16} {disk.Bytes >> 30, 7} GiB  {disk.DeviceClass, -3}  {use}"
                                )
                            );
                        }
                        else if (disk.UnavailableReason.Length == 0)
                        {
                            Console.WriteLine(disk.Path);
                        }
                    }

                    return Task.FromResult(0);
                })
        );
        return list;
    }

    /// <inheritdoc cref="CreateListCommand"/>
    public static Command CreateIdentifyCommand(Option<string> conf, Func<Func<Task<int>>, Task<int>> guard)
    {
        Argument<string> store = new("store")
        {
            Description = "Block device, or the file 'block' in the data directory of an OSD.",
        };
        Option<bool> uuid = new("--uuid")
        {
            Description = "Print the UUID instead. Unlike the ID, it is not reused for a replacement.",
        };
        Command identify = new("identify", "Print the ID of the OSD of this cluster that a store belongs to.")
        {
            store,
            conf,
            uuid,
        };
        identify.SetAction(
            (parsed, _) =>
                guard(() =>
                {
                    (string path, Guid fsid) = (
                        parsed.GetRequiredValue(store),
                        KnownOptions.LoadConfig(parsed.GetValue(conf), ClientName).Fsid
                    );
                    Console.WriteLine(
                        DiskTool.Inspect(KernelPath.ResolveParents(path)).Owner is { } owner && owner.Fsid == fsid
                            ? parsed.GetValue(uuid)
                                ? $"{owner.OsdUuid}"
                                : $"{owner.OsdId}"
                            : throw new OsdStartException(
                                ErrorCode.NotFound,
                                $"{path} contains no OSD of cluster {fsid}"
                            )
                    );
                    return Task.FromResult(0);
                })
        );
        return identify;
    }

    /// <inheritdoc cref="CreateListCommand"/>
    public static Command CreateZapCommand(Option<string> conf, Func<Func<Task<int>>, Task<int>> guard)
    {
        Argument<string> diskArgument = new("disk") { Description = "Block device, or the data directory of an OSD." };
        Option<bool> confirm = new("--yes-i-really-mean-it")
        {
            Description = "Wipe the disk regardless of its contents, without checking with the cluster.",
        };
        Command zap = new(
            "zap",
            "Wipe a disk that the cluster no longer needs. To also disable the disk's OSD, use 'cairn-zap-disk'."
        )
        {
            diskArgument,
            conf,
            confirm,
        };
        zap.SetAction(
            (parsed, stopping) =>
                guard(() =>
                    ZapAsync(
                        parsed.GetRequiredValue(diskArgument),
                        parsed.GetValue(conf),
                        parsed.GetValue(confirm),
                        stopping
                    )
                )
        );
        return zap;
    }

    private static async Task<int> ZapAsync(string path, string? conf, bool isConfirmed, CancellationToken stopping)
    {
        // From here on, no other process can open the disk, so it cannot change between the check and the wipe.
        using LockedDisk disk = DiskTool.OpenExclusive(KernelPath.ResolveParents(path));
        if (!isConfirmed)
        {
            CairnConfig config = KnownOptions.LoadConfig(conf, ClientName);
            OsdMap? map = disk.Content.Owner?.Fsid == config.Fsid ? await FetchMapAsync(config, stopping) : null;
            if (ZapPolicy.GetRefusalReason(disk.Content, config.Fsid, map) is { } reason)
            {
                throw new OsdStartException(
                    ErrorCode.UnsafeToDestroy,
                    $"{path} {reason}. Nothing was changed; pass --yes-i-really-mean-it to wipe it anyway"
                );
            }
        }

        disk.Wipe();
        Console.WriteLine(
            disk.Content.Owner is null ? $"wiped {path}" : $"wiped {path}, which contained {disk.Content}"
        );
        if (disk.Content.Owner is { } owner)
        {
            Console.WriteLine($"osd_id={owner.OsdId}"); // cairn-zap-disk parses this line.
        }

        return 0;
    }

    private static async Task<OsdMap> FetchMapAsync(CairnConfig config, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
        return await FetchMapAsync(monitors, stopping);
    }

    /// <summary>Fetches a map that the leader has confirmed. An older map could lack a new OSD.</summary>
    public static async Task<OsdMap> FetchMapAsync(MonitorSession monitors, CancellationToken stopping)
    {
        MapUpdate update = await monitors.CallAsync(
            (m, call) => m.GetMapsAsync(new GetMapsRequest { Confirm = true }, call),
            stopping
        );
        return OsdMap.Decode(update.Full.Span);
    }
}
