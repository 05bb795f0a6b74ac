using System.CommandLine;
using System.Globalization;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Disks;
using Cairn.Osd.Smart;
using Cairn.Security;
using Cairn.Store;
using Cairn.Store.Tools;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;
using Disk = Cairn.Hosting.Wire.ListDisksReply.Types.Disk;

namespace Cairn.Osd.Commands;

/// <summary>The commands of <c>cairn-osd</c> that list, identify and wipe the disks of this host.</summary>
internal static class DiskCommands
{
    /// <summary>
    /// The client name to use. A host that joined with a token has its own client key instead of the administrator's.
    /// </summary>
    private static string ClientName
    {
        get
        {
            string? id = Environment.GetEnvironmentVariable("CAIRN_ID");
            return string.IsNullOrEmpty(id) ? "client.admin" : $"client.{id}";
        }
    }

    /// <summary>Runs a command, and turns exceptions into a message and an exit code.</summary>
    public delegate Task<int> ToolRunner(Func<Task<int>> command);

    /// <summary>Creates the command that lists the disks of this host in one of four formats.</summary>
    public static Command CreateListCommand(Option<string> conf, ToolRunner runWithErrorHandling)
    {
        Option<bool> free = new("--free") { Description = "Print only the paths of disks available for new OSDs." };
        Option<bool> json = new("--json") { Description = "Print the list as JSON, for scripts." };
        Option<bool> encoded = new("--encoded")
        {
            Description = "Write the list in the binary format that OSDs read from cairn-disks.socket.",
            Hidden = true,
        };

        Command list = new("disks", "List the disks on this host and their contents.") { conf, free, json, encoded };
        SetSynchronousAction(list, Run, runWithErrorHandling);
        return list;

        void Run(ParseResult parsed)
        {
            Guid fsid = GetFsidIfConfigured(parsed, conf);
            PrintDisks(fsid, parsed.GetValue(encoded), parsed.GetValue(json), parsed.GetValue(free));
        }
    }

    /// <summary>Creates the command that cairn-smart.service runs.</summary>
    public static Command CreateSmartCommand(ToolRunner runWithErrorHandling)
    {
        Command smart = new("smart", "Check the disks of this host with smartctl, and save the results for the OSDs.");
        smart.SetAction((_, _) => runWithErrorHandling(RunAsync));
        return smart;

        static async Task<int> RunAsync()
        {
            SmartCollector collector = new(
                ["smartctl"],
                SmartSummaryFile.DefaultPath,
                Console.Out,
                TimeProvider.System
            );
            await collector.CollectAsync(PhysicalDisk.ListAll());
            return 0;
        }
    }

    /// <summary>Makes a command run an action, and exit with 0 unless that throws.</summary>
    private static void SetSynchronousAction(Command command, Action<ParseResult> run, ToolRunner runWithErrorHandling)
    {
        command.SetAction((parsed, _) => runWithErrorHandling(() => RunAsync(parsed)));

        Task<int> RunAsync(ParseResult parsed)
        {
            run(parsed);
            return Task.FromResult(0);
        }
    }

    /// <summary>Prints the disks of this host in the first format that is selected, or as a table.</summary>
    private static void PrintDisks(Guid fsid, bool asEncoded, bool asJson, bool onlyFreePaths)
    {
        DiskInventory inventory = DiskInventory.CreateForLocalHost(fsid);
        if (asEncoded)
        {
            WriteEncoded(inventory.List());
        }
        else if (asJson)
        {
            PrintJson(inventory.Inspect(), fsid);
        }
        else if (onlyFreePaths)
        {
            PrintFreePaths(inventory.List());
        }
        else
        {
            PrintTable(inventory.List());
        }
    }

    /// <summary>Creates the command that prints the ID or UUID of a store's OSD.</summary>
    public static Command CreateIdentifyCommand(Option<string> conf, ToolRunner runWithErrorHandling)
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
        SetSynchronousAction(identify, Run, runWithErrorHandling);
        return identify;

        void Run(ParseResult parsed)
        {
            string path = parsed.GetRequiredValue(store);
            Guid fsid = KnownOptions.LoadConfig(parsed.GetValue(conf), ClientName).Fsid;
            StoreIdentity owner = GetStoreOwner(path, fsid);

            Console.WriteLine(parsed.GetValue(uuid) ? $"{owner.OsdUuid}" : $"{owner.OsdId}");
        }
    }

    /// <summary>Returns the OSD that a store belongs to, and throws unless it is one of this cluster.</summary>
    private static StoreIdentity GetStoreOwner(string path, Guid fsid)
    {
        StoreIdentity? owner = DiskTool.Inspect(KernelPath.ResolveParents(path)).Owner;
        if (owner is null || owner.Fsid != fsid)
        {
            throw new OsdStartException(ErrorCode.NotFound, $"{path} contains no OSD of cluster {fsid}");
        }

        return owner;
    }

    /// <summary>Creates the command that wipes a disk, after checking that the cluster no longer needs it.</summary>
    public static Command CreateZapCommand(Option<string> conf, ToolRunner runWithErrorHandling)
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
        zap.SetAction((parsed, stopping) => runWithErrorHandling(() => RunAsync(parsed, stopping)));
        return zap;

        async Task<int> RunAsync(ParseResult parsed, CancellationToken stopping)
        {
            string path = parsed.GetRequiredValue(diskArgument);

            await ZapAsync(path, parsed.GetValue(conf), skipSafetyCheck: parsed.GetValue(confirm), stopping);
            return 0;
        }
    }

    private static async Task ZapAsync(
        string path,
        string? configFile,
        bool skipSafetyCheck,
        CancellationToken stopping
    )
    {
        // From here on, no other process can open the disk, so it cannot change between the check and the wipe.
        using LockedDisk disk = DiskTool.OpenExclusive(KernelPath.ResolveParents(path));
        if (!skipSafetyCheck)
        {
            CairnConfig config = KnownOptions.LoadConfig(configFile, ClientName);
            await ThrowIfUnsafeToWipeAsync(path, disk.Content, config, stopping);
        }

        disk.Wipe();
        PrintWiped(path, disk.Content);
    }

    /// <summary>
    /// Returns the cluster's fsid, or an empty one if there is no configuration. Administrators also list the disks
    /// before the host belongs to a cluster.
    /// </summary>
    private static Guid GetFsidIfConfigured(ParseResult parsed, Option<string> conf)
    {
        string? file = parsed.GetValue(conf);
        bool isExplicit =
            parsed.GetResult(conf) is { Implicit: false } || ConfigFileLocator.EnvironmentPath is not null;
        if (!isExplicit && !File.Exists(file))
        {
            return Guid.Empty;
        }

        return KnownOptions.LoadConfig(file, ClientName).Fsid;
    }

    private static void WriteEncoded(List<Disk> disks)
    {
        using Stream output = Console.OpenStandardOutput();
        var reply = new ListDisksReply { Disks = { disks } };
        reply.WriteDelimitedTo(output);
    }

    private static void PrintJson(List<InspectedDisk> disks, Guid fsid)
    {
        using Stream output = Console.OpenStandardOutput();
        DiskJson.Write(output, disks, fsid);
        output.WriteByte((byte)'\n');
    }

    private static void PrintFreePaths(List<Disk> disks)
    {
        foreach (Disk disk in disks)
        {
            if (disk.UnavailableReason.Length == 0)
            {
                Console.WriteLine(disk.Path);
            }
        }
    }

    private static void PrintTable(List<Disk> disks)
    {
        foreach (Disk disk in disks)
        {
            ulong gibibytes = disk.Bytes >> 30;
            string use = disk.UnavailableReason.Length > 0 ? disk.UnavailableReason : "free";
            string line = string.Create(
                CultureInfo.InvariantCulture,
                $"{disk.Path, -16} {gibibytes, 7} GiB  {disk.DeviceClass, -3}  {use}"
            );
            Console.WriteLine(line);
        }
    }

    /// <summary>Throws unless the disk's contents are known to be unneeded.</summary>
    private static async Task ThrowIfUnsafeToWipeAsync(
        string path,
        DiskContent content,
        CairnConfig config,
        CancellationToken stopping
    )
    {
        // The monitors are needed only to check whether a store of this cluster is still needed.
        OsdMap? map = null;
        List<PgStat>? pgs = null;
        bool isStoreOfThisCluster = content.Owner?.Fsid == config.Fsid;
        if (isStoreOfThisCluster)
        {
            map = await FetchMapAsync(config, stopping);
            pgs = await FetchPgsAsync(config, stopping);
        }

        string? reason = ZapPolicy.GetRefusalReason(content, config.Fsid, map, pgs);
        if (reason is not null)
        {
            throw new OsdStartException(
                ErrorCode.UnsafeToDestroy,
                $"{path} {reason}. Nothing was changed; pass --yes-i-really-mean-it to wipe it anyway"
            );
        }
    }

    private static void PrintWiped(string path, DiskContent content)
    {
        if (content.Owner is null)
        {
            Console.WriteLine($"wiped {path}");
            return;
        }

        Console.WriteLine($"wiped {path}, which contained {content}");
    }

    private static async Task<OsdMap> FetchMapAsync(CairnConfig config, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
        return await FetchMapAsync(monitors, stopping);
    }

    private static async Task<List<PgStat>> FetchPgsAsync(CairnConfig config, CancellationToken stopping)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
        return await monitors.ReadStreamAsync(
            static (client, call) => client.PgDump(new PgDumpRequest(), call),
            stopping
        );
    }

    /// <summary>Fetches a map that the leader has confirmed. An older map could lack a new OSD.</summary>
    public static async Task<OsdMap> FetchMapAsync(MonitorSession monitors, CancellationToken stopping)
    {
        var request = new GetMapsRequest { Confirm = true };
        MapUpdate update = await monitors.CallAsync((client, call) => client.GetMapsAsync(request, call), stopping);
        return OsdMap.Decode(update.Full.Span);
    }
}
