using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;

namespace Cairn.Provisioning;

/// <summary>One change to the host or to the cluster. Its effect is durable before the next step begins.</summary>
public abstract record Step
{
    private Step() { }

    /// <summary>Prints a message for the administrator.</summary>
    public sealed record Report(string Message) : Step;

    /// <summary>Waits for a moment. Unless the lock is kept, other commands may change the host meanwhile.</summary>
    public sealed record Pause(bool KeepsLock = false) : Step;

    /// <summary>Replaces the configuration file atomically.</summary>
    public sealed record WriteConfig(ConfigText Config) : Step;

    /// <summary>Removes a section from the configuration file atomically.</summary>
    public sealed record RemoveConfigSection(string Name) : Step;

    /// <summary>Obtains a key and a certificate for a daemon, unless it has valid ones.</summary>
    /// <param name="KeepsOld">Whether the daemon's earlier certificates stay valid.</param>
    /// <param name="Advice">What the administrator can do if the monitors refuse.</param>
    public sealed record IssueCertificate(EntityName Daemon, bool KeepsOld, string Advice) : Step;

    /// <summary>Stops a daemon's process. It still starts at the next boot.</summary>
    public sealed record StopDaemon(EntityName Daemon) : Step;

    /// <summary>Creates the cluster's recovery key in a file on this host.</summary>
    public sealed record CreateRecoveryKey : Step;

    /// <summary>Records that the creation of an OSD has begun.</summary>
    public sealed record SaveIntent(OsdIntent Intent) : Step;

    /// <summary>Records that the creation of an OSD has ended.</summary>
    public sealed record DeleteIntent(Guid Uuid) : Step;

    /// <summary>Creates an OSD in the map, with the lowest free ID unless one is given.</summary>
    public sealed record RegisterOsd(Guid Uuid, int? Id, string Host) : Step;

    /// <summary>
    /// Moves an OSD to another host in the CRUSH map. If this host's key cannot do that, the step only reports it.
    /// </summary>
    public sealed record MoveOsd(int Id, string Host) : Step;

    /// <summary>Removes an OSD that has never been up from the map, or destroys it if its ID is to be kept.</summary>
    public sealed record WithdrawOsd(int Id, bool KeepsId) : Step;

    /// <summary>
    /// Has the monitors drain and destroy an OSD. That can take hours, during which other commands may change the host.
    /// </summary>
    public sealed record DrainAndDestroyOsd(int Id) : Step;

    /// <summary>Stops an OSD, locks its disks, and keeps it from starting again.</summary>
    public sealed record DisableOsd(int Id) : Step;

    /// <summary>Deletes the links and status files in the host's own directory for an OSD on a block device.</summary>
    public sealed record DeleteOsdLinks(int Id) : Step;

    /// <summary>Encrypts the empty disks of an OSD if it is to be encrypted, and creates its store.</summary>
    public sealed record CreateStore(OsdSetup Osd) : Step;

    /// <summary>Ties an OSD's unit to its disks, starts it, and waits until it is up.</summary>
    public sealed record StartOsd(OsdSetup Osd) : Step;

    /// <summary>Wipes a disk, and fails instead if it is in use or no longer has the observed contents.</summary>
    public sealed record EraseDisk(string Path, DiskContents Contents) : Step;

    /// <summary>Records that this host is creating a cluster.</summary>
    public sealed record SaveClusterIntent(Guid Fsid) : Step;

    /// <summary>Records that the cluster has been created.</summary>
    public sealed record DeleteClusterIntent : Step;

    /// <summary>Atomically creates the key directory, with a CA and the keys of the monitors and client.admin.</summary>
    public sealed record CreateClusterKeys(Guid Fsid, ImmutableArray<string> Monitors) : Step;

    /// <summary>Adds a monitor to the cluster, or moves a member to another address.</summary>
    public sealed record RegisterMonitor(string Name, string Endpoint, bool IsMember) : Step;

    /// <summary>Creates the data directory of a monitor.</summary>
    public sealed record CreateMonitorDirectory(string Name, bool IsNewCluster) : Step;

    /// <summary>Stops a monitor, and keeps it from starting again.</summary>
    public sealed record DisableMonitor(string Name) : Step;

    /// <summary>Gives a monitor access to its keys, and starts it.</summary>
    public sealed record StartMonitor(string Name) : Step;

    /// <summary>Sets the cluster's mode for data connections.</summary>
    public sealed record SetConnectionMode(bool IsSecure) : Step;

    /// <summary>Makes encryption the cluster's default for new OSDs.</summary>
    public sealed record EncryptByDefault : Step;

    /// <summary>Creates a token for this host as the administrator, and redeems it.</summary>
    public sealed record EnrollHost(string Host, ImmutableArray<string> Pools) : Step;

    /// <summary>Allows a host to attach the volumes of a pool.</summary>
    public sealed record GrantPool(string Host, string Pool) : Step;

    /// <summary>Prints the redundancy that new pools get with a monitor's settings.</summary>
    public sealed record ReportRedundancy(string Monitor) : Step;

    /// <summary>Creates a token with a monitor for each peer, and prints the command with which it joins.</summary>
    public sealed record InvitePeers(ImmutableArray<string> Peers, ImmutableArray<string> Pools, string Command) : Step;

    /// <summary>
    /// Redeems a token, and saves a <see cref="JoinRecord"/>. It keeps the pending keys, with which the monitors accept
    /// the same token again.
    /// </summary>
    public sealed record RedeemToken(SecretToken Token, string Host) : Step;

    /// <summary>Deletes the pending keys, and saves the record of the join as complete.</summary>
    public sealed record CompleteJoin(JoinRecord Record) : Step;
}
