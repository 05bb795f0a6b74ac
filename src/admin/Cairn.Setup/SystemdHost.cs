using System.Collections.Immutable;
using System.Security.Cryptography;
using System.Text;
using Cairn.Admin;
using Cairn.Admin.Auth;
using Cairn.Admin.Hosts;
using Cairn.Common;
using Cairn.Linux;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Security;

namespace Cairn.Setup;

/// <summary>This host, on which the package is installed and systemd runs the daemons.</summary>
public sealed class SystemdHost : LocalHost
{
    /// <summary>The configuration file that the units use.</summary>
    public const string ConfigPath = ClusterDiscovery.SystemConfigFile;

    private const string ConfigDirectory = "/etc/cairn";
    private const string KeyDirectory = $"{ConfigDirectory}/tls";
    private const string RecoveryKeyPath = $"{ConfigDirectory}/recovery.key";

    private static readonly TimeSpan OsdStartTimeout = TimeSpan.FromSeconds(60);

    /// <exception cref="AdminException">This process does not run as root.</exception>
    public SystemdHost(SetupOptions options)
        : base(ConfigPath, ConfigDirectory, options)
    {
        if (!Environment.IsPrivilegedProcess)
        {
            throw new AdminException(ErrorCode.PermissionDenied, "this command must be run as root");
        }
    }

    /// <summary>Prepares the text of a token for <see cref="JoinCluster"/>.</summary>
    public static SecretToken CreateToken(string text)
    {
        string token = text.Trim();
        byte[] hash = SHA256.HashData(Encoding.UTF8.GetBytes(token));
        return new SecretToken(token, Convert.ToHexStringLower(hash));
    }

    public override async Task<HostState> ObserveAsync(Goal goal, CancellationToken cancellationToken)
    {
        bool concernsDisks = goal.NeedsAllDisks || goal.NamedDisks.Any();
        ImmutableArray<OsdIntent> intents = concernsDisks ? State.ReadIntents() : [];
        HostState host = await ObserveFilesAndDisksAsync(
            goal,
            intents,
            KeyDirectory,
            DaemonAccounts.MonitorDirectory,
            cancellationToken
        );

        // A running creation has its own intent, and no use for the other disks.
        ImmutableArray<HostDisk> disks = host.Disks;
        bool mayUndo = !intents.IsEmpty && goal is not FormatDisk;
        if (host.Config is not null && (goal.NeedsAllDisks || mayUndo))
        {
            disks = await new DiskInspector(ConfigPath, host.Config).InspectAllAsync(disks, cancellationToken);
        }

        return host with
        {
            Addresses = HostAddresses.List(),
            AddressTowardMonitors = HostAddresses.FindTowardMonitors(host.Config),
            Disks = disks,
            RunningOsds = host.Config is null ? [] : await SystemdUnits.ListRunningOsdsAsync(cancellationToken),
            EnabledMonitors = SystemdUnits.ListEnabledMonitors(),
            ClusterIntent = State.ReadClusterIntent(),
            Join = State.ReadJoin(),
        };
    }

    private protected override Task ApplyToDaemonsAsync(Step step, CancellationToken cancellationToken) =>
        step switch
        {
            Step.IssueCertificate issue => Cluster.IssueCertificateAsync(issue, KeyDirectory, cancellationToken),
            Step.StopDaemon stop => SystemdUnits.StopAsync([SystemdUnits.GetName(stop.Daemon)], cancellationToken),
            Step.CreateRecoveryKey => CreateRecoveryKeyAsync(cancellationToken),
            Step.DisableOsd osd => DisableOsdAsync(osd.Id, cancellationToken),
            Step.DeleteOsdLinks osd => DeleteOsdLinksAsync(osd.Id, cancellationToken),
            Step.CreateStore create => CreateStoreAsync(create.Osd, cancellationToken),
            Step.StartOsd start => StartOsdAsync(start.Osd, cancellationToken),
            Step.CreateClusterKeys keys => CreateClusterKeysAsync(keys, cancellationToken),
            Step.CreateMonitorDirectory monitor => CreateMonitorDirectoryAsync(monitor, cancellationToken),
            Step.DisableMonitor monitor => SystemdUnits.DisableAsync(
                EntityName.Monitor(monitor.Name),
                cancellationToken
            ),
            Step.StartMonitor monitor => StartMonitorAsync(monitor.Name, cancellationToken),
            Step.EnrollHost host => EnrollAsync(host, cancellationToken),
            Step.RedeemToken redeem => RedeemAsync(redeem, cancellationToken),
            _ => Cluster.ApplyAsync(step, cancellationToken),
        };

    private protected override bool TryApplyToFiles(Step step)
    {
        switch (step)
        {
            case Step.WriteConfig write:
                WriteConfig(write.Config);
                return true;
            case Step.RemoveConfigSection section:
                WriteConfig(StateDirectory.ReadConfig(ConfigPath)!.WithoutSection(section.Name));
                return true;
            case Step.SaveClusterIntent cluster:
                State.SaveClusterIntent(cluster.Fsid);
                return true;
            case Step.DeleteClusterIntent:
                State.DeleteClusterIntent();
                return true;
            case Step.CompleteJoin join:
                CompleteJoin(join.Record);
                return true;
            default:
                return false;
        }
    }

    private static void WriteConfig(ConfigText config) => PemFile.Replace(ConfigPath, config.Text, isSecret: false);

    private static string[] GetOsdCommand(string verb, int id) =>
        ["cairn-osd", verb, "--id", $"{id}", "--conf", ConfigPath];

    private static string GetOwnDirectory(int osd) => $"{DiskInspector.OsdDirectory}/osd.{osd}";

    private static async Task PrepareAccountsAsync(CancellationToken cancellationToken)
    {
        await DaemonAccounts.CreateAsync(cancellationToken);
        await DaemonAccounts.SetPermissionsAsync(ConfigPath, KeyDirectory, cancellationToken);
    }

    private async Task CreateRecoveryKeyAsync(CancellationToken cancellationToken)
    {
        try
        {
            await Cluster.Admin.Encryption.CreateRecoveryKeyAsync(RecoveryKeyPath, replace: false, cancellationToken);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            throw new AdminException(
                ErrorCode.RecoveryKeyRequired,
                "the cluster needs a recovery key; run 'cairn encryption recovery-key create FILE' as the administrator",
                e
            );
        }

        Options.Report(
            $"The recovery key is in {RecoveryKeyPath}. If all monitors are lost, encrypted disks cannot be read "
                + "without it. Store it outside the\ncluster, run 'cairn encryption recovery-key confirm' with that "
                + "copy, and delete the file, because it unlocks every disk."
        );
    }

    private static async Task DisableOsdAsync(int id, CancellationToken cancellationToken)
    {
        if (StateDirectory.ReadConfig(ConfigPath)!.IsEncryptedOsd(id))
        {
            await SystemdUnits.StopAsync([$"cairn-osd@{id}", $"cairn-unlock@{id}"], cancellationToken);
            await HostTool.RunAsync(GetOsdCommand("lock", id), cancellationToken);
        }

        await SystemdUnits.DisableAsync(EntityName.Osd(id), cancellationToken);
    }

    /// <summary>The directory of an OSD on a block device contains only links and the daemon's status files.</summary>
    private static async Task DeleteOsdLinksAsync(int id, CancellationToken cancellationToken)
    {
        string directory = GetOwnDirectory(id);
        if (new FileInfo(Path.Combine(directory, "block")).LinkTarget is not null)
        {
            await HostTool.RunAsync(["rm", "-r", "--one-file-system", directory], cancellationToken);
        }
    }

    private async Task CreateStoreAsync(OsdSetup osd, CancellationToken cancellationToken)
    {
        await PrepareAccountsAsync(cancellationToken);
        if (osd.Request.Directory is not null)
        {
            StateDirectory.CreatePublicDirectory(osd.Request.Directory);
            await DaemonAccounts.GiveStoreDirectoryAsync(osd.Request.Directory, cancellationToken);
        }

        string[] uuid = ["--uuid", $"{osd.Uuid}"];
        if (osd.IsEncrypted)
        {
            await HostTool.RunAsync([.. GetOsdCommand("encrypt", osd.Id), .. uuid], cancellationToken);
        }

        Options.Report(
            await DaemonAccounts.RunAsOsdAsync([.. GetOsdCommand("mkfs", osd.Id), .. uuid], cancellationToken)
        );
    }

    private async Task StartOsdAsync(OsdSetup osd, CancellationToken cancellationToken)
    {
        await PrepareAccountsAsync(cancellationToken);
        await LinkStoreAsync(osd, cancellationToken);
        await SystemdUnits.TieToDisksAsync(osd, cancellationToken);
        try
        {
            // If the key were unavailable, the unit would wait for it indefinitely, and so would this command.
            if (osd.IsEncrypted)
            {
                await HostTool.RunAsync(GetOsdCommand("unlock", osd.Id), cancellationToken);
            }

            await SystemdUnits.EnableAsync(EntityName.Osd(osd.Id), cancellationToken);
            await Cluster.Admin.Cluster.WaitForOsdAsync(
                osd.Id,
                isUp: true,
                isIn: null,
                OsdStartTimeout,
                cancellationToken
            );
        }
        catch (Exception e) when (e is IOException or AdminException && !cancellationToken.IsCancellationRequested)
        {
            throw new AdminException(
                AdminException.From(e).Reason,
                $"osd.{osd.Id} was set up but is not running: {e.Message}. Check 'journalctl -u cairn-osd@{osd.Id}', "
                    + $"then run 'systemctl enable --now cairn-osd@{osd.Id}'",
                e
            );
        }
    }

    /// <summary>Recreates the data directory of a store, and its links to the devices.</summary>
    private static async Task LinkStoreAsync(OsdSetup osd, CancellationToken cancellationToken)
    {
        // Root does not write below the OSDs' own directory, where a compromised OSD could have placed links.
        string directory = osd.Request.Directory ?? GetOwnDirectory(osd.Id);
        if (osd.Request.Directory is null)
        {
            await DaemonAccounts.RunAsOsdAsync(["mkdir", "-p", directory], cancellationToken);
            await DaemonAccounts.RunAsOsdAsync(
                ["ln", "-sfn", osd.StoreBlock!, $"{directory}/block"],
                cancellationToken
            );
        }
        else
        {
            await DaemonAccounts.GiveStoreDirectoryAsync(directory, cancellationToken);
        }

        if (osd.StoreDb is not null)
        {
            await DaemonAccounts.RunAsOsdAsync(["ln", "-sfn", osd.StoreDb, $"{directory}/block.db"], cancellationToken);
        }
    }

    private async Task CreateClusterKeysAsync(Step.CreateClusterKeys step, CancellationToken cancellationToken)
    {
        const string Staged = $"{ConfigDirectory}/.new-tls";
        if (Directory.Exists(Staged))
        {
            Directory.Delete(Staged, recursive: true);
        }

        StateDirectory.CreatePublicDirectory(Staged);
        AuthAdmin.CreateCa(Staged, step.Fsid);

        await using CairnAdmin offline = new(new() { Entity = "client.admin" });
        foreach (EntityName entity in step.Monitors.Select(EntityName.Monitor).Append(EntityName.Client("admin")))
        {
            IssueOptions options = new(Staged, Offline: true);
            await offline.Auth.IssueAsync(new IssuanceRequest(entity, Hosts: []), options, cancellationToken);
        }

        Directory.Move(Staged, KeyDirectory);
        DirectorySync.Sync(ConfigDirectory);
        Options.Report(
            $"created the CA of cluster {step.Fsid}, and the keys of client.admin and the monitors, in {KeyDirectory}"
        );
    }

    private static async Task CreateMonitorDirectoryAsync(
        Step.CreateMonitorDirectory step,
        CancellationToken cancellationToken
    )
    {
        await PrepareAccountsAsync(cancellationToken);
        string[] newCluster = step.IsNewCluster ? ["--new-cluster"] : [];
        string[] command = ["cairn-mon", "mkfs", "--id", step.Name, "--conf", ConfigPath, .. newCluster];
        await DaemonAccounts.RunAsMonitorAsync(command, cancellationToken);
    }

    private static async Task StartMonitorAsync(string name, CancellationToken cancellationToken)
    {
        await PrepareAccountsAsync(cancellationToken);
        await SystemdUnits.EnableAsync(EntityName.Monitor(name), cancellationToken);
    }

    /// <summary>The first host gets its own key like any other host, with a token.</summary>
    private async Task EnrollAsync(Step.EnrollHost step, CancellationToken cancellationToken)
    {
        HostJoinOptions options = new() { Pools = step.Pools, Confirm = true };
        IReadOnlyList<HostToken> tokens = await Cluster.Admin.Hosts.AddAsync([step.Host], options, cancellationToken);
        await AuthAdmin.JoinAsync(
            tokens[0].Token,
            ConfigPath,
            $"client.{step.Host}",
            outputDirectory: null,
            cancellationToken
        );

        // The token also replaces the keys of any OSDs of this host that are down.
        await PrepareAccountsAsync(cancellationToken);
    }

    private async Task RedeemAsync(Step.RedeemToken step, CancellationToken cancellationToken)
    {
        string client = $"client.{step.Host}";
        JoinResult result = await JoinTokens.RedeemAsync(
            step.Token.Text,
            ConfigPath,
            client,
            directory: null,
            cancellationToken
        );
        File.SetUnixFileMode(KeyDirectory, StateDirectory.PublicMode);
        State.SaveJoin(new JoinRecord(step.Token.Hash, [.. result.Daemons], IsComplete: false));
    }

    private void CompleteJoin(JoinRecord join)
    {
        foreach (string key in Directory.GetFiles(KeyDirectory, $"*{JoinTokens.PendingSuffix}"))
        {
            File.Delete(key);
        }

        DirectorySync.Sync(KeyDirectory);
        State.SaveJoin(join);
    }
}
