using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;

namespace Cairn.Setup;

/// <summary>
/// A Kubernetes node, seen from a privileged container. The configuration is read-only, and the container itself gives
/// the daemon its files and starts it.
/// </summary>
public sealed class ContainerHost : LocalHost
{
    /// <summary>The user and group ID with which the container runs its OSD. It is OSD_USER in cairn-pod.</summary>
    private const string OsdUser = "64045";

    private const UnixFileMode PrivateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private static readonly TimeSpan PauseDuration = TimeSpan.FromSeconds(2);

    private readonly string _directory;

    /// <param name="configPath">The configuration file, with the keys in the directory "tls" next to it.</param>
    /// <param name="directory">
    /// The directory on the node that its containers share. It has a subdirectory for each daemon, such as "osd.3".
    /// </param>
    public ContainerHost(string configPath, string directory, SetupOptions options)
        : base(configPath, Path.GetFullPath(directory), options) => _directory = Path.GetFullPath(directory);

    /// <summary>Brings the node to a goal.</summary>
    /// <exception cref="AdminException">The goal was refused, or one of its steps failed.</exception>
    public async Task ProvisionAsync(Goal goal, CancellationToken cancellationToken)
    {
        // Another disk of the node may hang, and so may a container that reads it while it has the lock. An existing OSD
        // must start nevertheless.
        if (goal is PrepareListedDisk listed && await HasCompleteStoreAsync(listed.Osd, cancellationToken))
        {
            return;
        }

        await Provisioner.RunAsync(this, goal, Options.Notify, cancellationToken);
    }

    public override Task<HostState> ObserveAsync(Goal goal, CancellationToken cancellationToken)
    {
        string keyDirectory = KnownOptions.LoadConfig(ConfigFile, "client.admin").TlsDirectory;
        return ObserveFilesAndDisksAsync(goal, State.ReadIntents(), keyDirectory, _directory, cancellationToken);
    }

    /// <summary>All pods start at once, so the monitors may not be running yet, or may not know this client.</summary>
    public override async Task<OsdMap?> TryGetMapAsync(CancellationToken cancellationToken)
    {
        try
        {
            return await Cluster.GetMapAsync(cancellationToken);
        }
        catch (AdminException e) when (!cancellationToken.IsCancellationRequested)
        {
            Options.Notify($"waiting for the monitors: {e.Message}");
            await Cluster.DisposeAsync();
            return null;
        }
    }

    private protected override Task ApplyToDaemonsAsync(Step step, CancellationToken cancellationToken) =>
        step switch
        {
            Step.Pause => Task.Delay(PauseDuration, Options.Time, cancellationToken),
            Step.IssueCertificate issue => IssueCertificateAsync(issue, cancellationToken),
            Step.DisableOsd osd => LockDevicesAsync(osd.Id, cancellationToken),
            Step.CreateStore create => CreateStoreAsync(create.Osd, cancellationToken),
            Step.CreateMonitorDirectory monitor => CreateMonitorDirectoryAsync(monitor, cancellationToken),
            _ => Cluster.ApplyAsync(step, cancellationToken),
        };

    private protected override bool TryApplyToFiles(Step step)
    {
        switch (step)
        {
            case Step.DeleteOsdLinks osd:
                DeleteLinks(osd.Id);
                return true;
            case Step.RemoveConfigSection:
                // A section in the shared configuration is the administrator's.
                return true;
            default:
                return false;
        }
    }

    /// <summary>This needs no lock, because an intent exists before its store does, and is looked for afterward.</summary>
    private async Task<bool> HasCompleteStoreAsync(OsdRequest osd, CancellationToken cancellationToken)
    {
        // The planner explains what is missing.
        ConfigText? config = StateDirectory.ReadConfig(ConfigFile);
        string? path = osd.Block ?? osd.Directory;
        if (config is null || path is null)
        {
            return false;
        }

        HostDisk disk = await new DiskInspector(ConfigFile, config: null).InspectAsync(path, cancellationToken);
        return ListedDiskPlanner.HasCompleteStore(disk.Contents, config.Fsid, State.ListIntentUuids());
    }

    /// <summary>Returns the data directory of an OSD on a block device.</summary>
    private string GetOwnDirectory(int osd) => $"{_directory}/osd.{osd}/data";

    private void DeleteLinks(int osd)
    {
        string directory = GetOwnDirectory(osd);
        if (Directory.Exists(directory))
        {
            Directory.Delete(directory, recursive: true);
        }
    }

    private Task IssueCertificateAsync(Step.IssueCertificate step, CancellationToken cancellationToken)
    {
        string keys = $"{_directory}/{step.Daemon}/tls";
        StateDirectory.CreatePublicDirectory(keys);
        return Cluster.IssueCertificateAsync(step, keys, cancellationToken);
    }

    /// <summary>The mappings outlive the container. Another cluster on the node may have an OSD with the same ID.</summary>
    private async Task LockDevicesAsync(int osd, CancellationToken cancellationToken)
    {
        foreach (OsdIntent intent in State.ReadIntents())
        {
            string mapping = $"cairn-osd.{osd}-{intent.Uuid}";
            if (File.Exists($"/dev/mapper/{mapping}"))
            {
                await HostTool.RunAsync(["dmsetup", "remove", "--retry", mapping], cancellationToken);
            }
        }
    }

    private async Task CreateStoreAsync(OsdSetup osd, CancellationToken cancellationToken)
    {
        DeleteLinks(osd.Id);

        string directory = osd.Request.Directory ?? GetOwnDirectory(osd.Id);
        StateDirectory.CreatePublicDirectory(directory);
        File.SetUnixFileMode(directory, PrivateMode);
        await HostTool.RunAsync(["chown", "-hR", OsdUser, directory], cancellationToken);
        if (osd.IsEncrypted)
        {
            await HostTool.RunAsync(GetOsdCommand("encrypt", osd, osd.StoreBlock), cancellationToken);
        }

        if (osd.StoreBlock is null)
        {
            await FormatAsync(osd, device: null, cancellationToken);
            return;
        }

        // The OSDs' user gets its own device node, because the group 'disk' would give it all disks of the host.
        string node = $"/tmp/disk-{osd.Uuid}";
        try
        {
            await HostTool.RunAsync(["cp", "-RLT", osd.StoreBlock, node], cancellationToken);
            await HostTool.RunAsync(["chown", "-h", OsdUser, node], cancellationToken);
            await FormatAsync(osd, node, cancellationToken);
        }
        finally
        {
            File.Delete(node);
        }
    }

    /// <summary>Runs mkfs without privileges, because a compromised OSD could place links in the directory.</summary>
    private async Task FormatAsync(OsdSetup osd, string? device, CancellationToken cancellationToken)
    {
        string[] user = ["--reuid", OsdUser, "--regid", OsdUser, "--clear-groups"];
        string[] limits = ["--inh-caps=-all", "--bounding-set=-all", "--no-new-privs"];
        string[] command = ["setpriv", .. user, .. limits, .. GetOsdCommand("mkfs", osd, device)];
        Options.Report(await HostTool.RunAsync(command, cancellationToken));
    }

    /// <param name="device">The name by which the command opens the device of the store, if there is one.</param>
    private string[] GetOsdCommand(string verb, OsdSetup osd, string? device)
    {
        var settings = osd.StoreOptions.ToDictionary(static option => option.Name, static option => option.Value);
        settings["tls_dir"] = $"{_directory}/osd.{osd.Id}/tls";
        if (device is not null)
        {
            settings["osd_store_block"] = device;
            settings["osd_data"] = GetOwnDirectory(osd.Id);
        }

        string[] identity = ["--id", $"{osd.Id}", "--uuid", $"{osd.Uuid}", "--conf", ConfigFile];
        IEnumerable<string> overrides = settings.SelectMany(static s => new[] { "--set", $"{s.Key}={s.Value}" });
        return [HostTool.Require("cairn-osd"), verb, .. identity, .. overrides];
    }

    private Task<string> CreateMonitorDirectoryAsync(
        Step.CreateMonitorDirectory step,
        CancellationToken cancellationToken
    )
    {
        string[] newCluster = step.IsNewCluster ? ["--new-cluster"] : [];
        string[] location = ["--conf", ConfigFile, "--set", $"mon_data={_directory}/mon.{step.Name}"];
        return HostTool.RunAsync(
            ["cairn-mon", "mkfs", "--id", step.Name, .. location, .. newCluster],
            cancellationToken
        );
    }
}
