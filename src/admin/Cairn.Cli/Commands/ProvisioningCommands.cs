using Cairn.Provisioning;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Provisioning.Monitors;
using Cairn.Setup;

namespace Cairn.Cli.Commands;

/// <summary>`cairn disk`, and the commands of `cairn host` and `cairn mon` that change this host.</summary>
internal static class ProvisioningCommands
{
    private const string Repeatable = " Must be run as root, and can be repeated after an interruption.";

    private static Parameter<string> MonitorName => Text("name", "Name of the monitor, usually that of its host.");

    private static Parameter<string> Mode =>
        Text("--mode MODE", "Protection of data on the network. Default: secure.").OneOf("crc", "secure");

    private static Parameter<string> HostName =>
        Text("--host NAME", "Name of this host. Default: its short host name.");

    private static Parameter<string> StateDirectory =>
        LocalPath("--state-dir DIR", "Directory on the Kubernetes node in which the containers keep their state.")
            .Required();

    private static Parameter<HostRequest> Host
    {
        get
        {
            var name = HostName;
            var address = Text("--address IP", "IP address of this host.");
            var all = Flag("--all", "Create an OSD on each available disk.");
            var devices = Texts("--block DEVICE", "Create an OSD on this block device. Can be repeated.");
            var directories = Texts("--data DIR", "Create an OSD in this directory. Can be repeated.");
            return Combine([name, address, all, devices, directories], cli => new HostRequest(
                name.Get(cli) ?? Environment.MachineName
            )
            {
                Address = address.Get(cli),
                UsesAllDisks = all.Get(cli),
                Devices = [.. devices.Get(cli).Select(ParseDevice)],
                Directories = [.. directories.Get(cli).Select(ParseLocalPath)],
            });
        }
    }

    /// <summary>The options that describe where an OSD is.</summary>
    private static Parameter<OsdRequest> ExistingOsd
    {
        get
        {
            var block = Value("--block DEVICE", "Block device that stores the data.", ParseDevice);
            var directory = LocalPath("--data DIR", "Directory that stores the data, instead of a block device.");
            var db = Value("--db DEVICE", "Block device (SSD) that stores the WAL and the index.", ParseDevice);
            var address = Text("--address IP", "IP address of the OSD. Default: the one that reaches the monitors.");
            var host = HostName;
            return Combine([block, directory, db, address, host], cli => new OsdRequest(
                host.Get(cli) ?? Environment.MachineName
            )
            {
                Block = block.Get(cli),
                Directory = directory.Get(cli),
                Db = db.Get(cli),
                IsHostSpecified = host.Get(cli) is not null,
                Address = address.Get(cli),
            });
        }
    }

    private static Parameter<OsdRequest> NewOsd
    {
        get
        {
            var osd = ExistingOsd;
            var size = Size;
            var encrypt = Flag("--encrypt", "Put LUKS2 under the store. Default: see 'cairn encryption status'.");
            var noEncrypt = Flag("--no-encrypt", "Do not put LUKS2 under the store.");
            return Combine([osd, size, encrypt, noEncrypt], cli =>
                osd.Get(cli) with
                {
                    SizeBytes = size.Get(cli),
                    Encrypt = ChooseEncryption(encrypt.Get(cli), noEncrypt.Get(cli)),
                }
            );
        }
    }

    private static Parameter<long?> Size =>
        Value<long?>(
            "--size BYTES",
            "Capacity of a store in a directory. Default: most of the free space.",
            static text => ParseBytes(text)
        );

    public static Command CreateDiskGroup() =>
        Group(
            "disk",
            "Prepare, activate, replace and wipe the disks of this host.",
            DefinePrepare(),
            DefineActivate(),
            DefineReplace(),
            DefineWipe(),
            DefinePrepareListed()
        );

    public static Command DefineHostInit() =>
        Define(
            "init",
            "Start a new cluster on this host, with its CA, a monitor and OSDs." + Repeatable,
            Host,
            Text(
                "--peers NAMES",
                "Print the commands with which these comma-separated hosts join, each with a monitor."
            ),
            Texts("--pool NAME", "Allow this host and its peers to attach the volumes of this pool. Can be repeated."),
            Mode,
            Flag("--encrypt", "Encrypt the disks of all OSDs, and create a recovery key."),
            static (cli, host, peers, pools, mode, encrypts) =>
            {
                StartCluster goal = new(host)
                {
                    Peers = [.. SplitList(peers ?? "")],
                    Pools = [.. pools],
                    Mode = mode,
                    Encrypts = encrypts,
                };
                return RunAsync(cli, goal);
            }
        );

    public static Command DefineHostJoin() =>
        Define(
            "join",
            "Join this host to a cluster, with a token from 'cairn host add' on standard input." + Repeatable,
            Host,
            static async (cli, host) => await RunAsync(cli, new JoinCluster(host, await ReadTokenAsync(cli, host.Name)))
        );

    public static Command DefineMonitorCreate() =>
        Define(
            "create",
            "Create the configuration and the CA of a new cluster, and start its first monitor here." + Repeatable,
            MonitorName,
            Text("monitors", "All monitors of the new cluster, such as a=10.0.0.1,b=10.0.0.2."),
            Mode,
            static (cli, name, monitors, mode) =>
                RunAsync(cli, new CreateCluster(name, [.. ParseMonitors(monitors)], mode))
        );

    public static Command DefineMonitorJoin() =>
        Define(
            "join",
            "Add a monitor on this host to the cluster, or move one here, and start it." + Repeatable,
            MonitorName,
            Text("--address IP", "IP address of the monitor. Default: the one that reaches the other monitors."),
            static (cli, name, address) => RunAsync(cli, new JoinMonitor(name, address))
        );

    public static Command DefineMonitorStart() =>
        Define(
            "start",
            "Start a monitor whose configuration and key are on this host." + Repeatable,
            MonitorName,
            static (cli, name) => RunAsync(cli, new RunMonitor(name))
        );

    public static Command DefineMonitorPrepare() =>
        Define(
            "prepare",
            "Create the data directory of a monitor in a container, unless it exists. The Helm chart runs this.",
            MonitorName,
            StateDirectory,
            Flag("--new-cluster", "Create the cluster, instead of copying the other monitors."),
            static (cli, name, directory, isNew) => RunInContainerAsync(cli, directory, new PrepareMonitor(name, isNew))
        );

    private static Command DefinePrepare() =>
        Define(
            "prepare",
            "Create an OSD on an empty disk, and start it." + Repeatable,
            NewOsd,
            Value<int?>("--osd ID", "Reuse the ID of this destroyed OSD.", static text => ParseOsd(text)),
            Flag("--all", "Create an OSD on each available disk, as listed by 'cairn-osd disks'."),
            static (cli, osd, id, all) =>
            {
                OsdRequest request = osd with { Id = id };
                return RunAsync(cli, all ? new PrepareFreeDisks(request) : new PrepareDisk(request));
            }
        );

    private static Command DefineActivate() =>
        Define(
            "activate",
            "Start the existing OSD on a disk, or by default those on all devices and mount points." + Repeatable,
            ExistingOsd,
            Value<int?>("--osd ID", "Refuse a disk that contains another OSD than this.", static text =>
                ParseOsd(text)
            ),
            static (cli, osd, id) =>
            {
                bool selectsAll = osd is { Block: null, Directory: null, Db: null } && id is null;
                return RunAsync(cli, selectsAll ? new ActivateAllDisks(osd) : new ActivateDisk(osd with { Id = id }));
            }
        );

    private static Command DefineReplace() =>
        Define(
            "replace",
            "Drain and destroy an OSD of this host, and recreate it on an empty disk." + Repeatable,
            Osd,
            NewOsd,
            static (cli, id, osd) => RunAsync(cli, new PrepareDisk(osd with { Id = id }) { Replaces = true })
        );

    private static Command DefineWipe() =>
        Define(
            "wipe",
            "Wipe a disk that the cluster no longer needs, and disable its OSD on this host." + Repeatable,
            Value("disk", "Block device, or the directory of a store.", ParseDevice),
            Confirm("Wipe the disk regardless of its contents, without checking with the cluster."),
            static (cli, disk, isForced) => RunAsync(cli, new WipeDisk(disk, isForced))
        );

    private static Command DefinePrepareListed() =>
        Define(
            "prepare-listed",
            "Create a store on a disk of a Kubernetes node, unless it has one. The Helm chart runs this.",
            ListedOsd,
            StateDirectory,
            Texts("--listed PATH", "A disk that is listed for the node. Can be repeated."),
            static (cli, osd, directory, listed) =>
                RunInContainerAsync(cli, directory, new PrepareListedDisk(osd, [.. listed]))
        );

    private static Parameter<OsdRequest> ListedOsd
    {
        get
        {
            var block = Value("--block DEVICE", "Block device that stores the data.", ParseDevice);
            var directory = LocalPath("--data DIR", "Directory that stores the data, instead of a block device.");
            var size = Size;
            var node = Text("--host NAME", "Name of the node.").Required();
            var encrypt = Flag("--encrypt", "Wait until the cluster encrypts new OSDs by default.");
            return Combine([block, directory, size, node, encrypt], cli => new OsdRequest(node.Get(cli))
            {
                Block = block.Get(cli),
                Directory = directory.Get(cli),
                SizeBytes = size.Get(cli),
                Encrypt = encrypt.Get(cli) ? true : null,
            });
        }
    }

    private static async Task RunAsync(Invocation cli, Goal goal)
    {
        if (cli.ConfOption is not (null or SystemdHost.ConfigPath))
        {
            throw Usage($"this command sets up the daemons of {SystemdHost.ConfigPath}; omit --conf");
        }

        List<string> messages = [];
        await using SystemdHost host = new(CreateOptions(cli, messages));
        await Provisioner.RunAsync(host, goal, cli.Notify, cli.Token);
        await cli.Show<IReadOnlyList<string>>(messages, static _ => []);
    }

    private static async Task RunInContainerAsync(Invocation cli, string directory, Goal goal)
    {
        List<string> messages = [];
        await using ContainerHost host = new(cli.ConfigFile, directory, CreateOptions(cli, messages));
        await host.ProvisionAsync(goal, cli.Token);
        await cli.Show<IReadOnlyList<string>>(messages, static _ => []);
    }

    /// <param name="messages">Collects the results of the steps for JSON. As text, they are printed at once.</param>
    private static SetupOptions CreateOptions(Invocation cli, List<string> messages)
    {
        if (cli.User is not null || cli.Settings.Length > 0)
        {
            throw Usage("this command changes the host, and cannot be combined with --as or --option");
        }

        void Report(string message)
        {
            foreach (string line in message.Split('\n'))
            {
                messages.Add(line);
                if (!cli.IsJson)
                {
                    cli.Output.WriteLine(line);
                }
            }
        }

        return new SetupOptions(Report, cli.Notify) { ClientId = cli.ChosenClientId };
    }

    /// <summary>The token is not an argument, because other users can see command lines.</summary>
    private static async Task<SecretToken> ReadTokenAsync(Invocation cli, string host)
    {
        if (!Console.IsInputRedirected)
        {
            cli.Notify("paste the token from 'cairn host add'");
        }

        string? line = await Task.Run(Console.ReadLine).WaitAsync(cli.Token);
        if (string.IsNullOrWhiteSpace(line))
        {
            throw Usage($"standard input contains no token; create one with 'cairn host add {host}'");
        }

        return SystemdHost.CreateToken(line);
    }

    private static bool? ChooseEncryption(bool encrypt, bool noEncrypt)
    {
        if (encrypt && noEncrypt)
        {
            throw Usage("--encrypt cannot be combined with --no-encrypt");
        }

        return encrypt || noEncrypt ? encrypt : null;
    }

    private static IEnumerable<NewMonitor> ParseMonitors(string text) =>
        ParseSettings(SplitList(text)).Select(static monitor => new NewMonitor(monitor.Key, monitor.Value));

    private static string[] SplitList(string text) => text.Split(',', StringSplitOptions.RemoveEmptyEntries);

    private static string ParseDevice(string text) => Path.GetFullPath(ParseLocalPath(text));
}
