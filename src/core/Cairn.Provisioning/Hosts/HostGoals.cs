using System.Collections.Immutable;
using Cairn.Provisioning.Disks;

namespace Cairn.Provisioning.Hosts;

/// <summary>A host as the administrator has described it.</summary>
/// <param name="Name">The short host name, which also names the host's client and its monitor.</param>
public sealed record HostRequest(string Name)
{
    public string? Address { get; init; }

    /// <summary>Whether each available disk gets an OSD.</summary>
    public bool UsesAllDisks { get; init; }

    public ImmutableArray<string> Devices { get; init; } = [];

    public ImmutableArray<string> Directories { get; init; } = [];

    /// <summary>The options that all OSDs of the host share.</summary>
    internal OsdRequest Osd => new(Name) { Address = Address };

    /// <summary>Returns the goals that start the OSD on each disk, and first create one if there is none.</summary>
    internal IEnumerable<Goal> ListDiskGoals()
    {
        foreach (string device in Devices)
        {
            yield return new PrepareDisk(Osd with { Block = device }) { AdoptsExisting = true };
        }

        foreach (string directory in Directories)
        {
            yield return new PrepareDisk(Osd with { Directory = directory }) { AdoptsExisting = true };
        }

        if (UsesAllDisks)
        {
            yield return new PrepareFreeDisks(Osd) { AdoptsExisting = true };
        }
    }

    /// <summary>Returns a refusal if the host or one of its peers has an invalid name, or the address is wrong.</summary>
    internal ProvisioningPlan? Check(IEnumerable<string> peers, HostState host)
    {
        string? invalidName = peers.Prepend(Name).FirstOrDefault(static name => !IsValidName(name) || name == "admin");
        if (invalidName is not null)
        {
            return ProvisioningPlan.Refuse(
                ErrorCode.InvalidName,
                $"invalid host name '{invalidName}': expected the output of 'hostname -s', "
                    + "with only lowercase letters, digits and hyphens"
            );
        }

        if (Address is not null && !host.Addresses.Contains(Address))
        {
            return ProvisioningPlan.Refuse(
                ErrorCode.InvalidArgument,
                $"--address {Address} is not an IP address of this host, which has: {string.Join(' ', host.Addresses)}"
            );
        }

        return null;
    }

    /// <summary>Whether a name is valid for a host or a monitor.</summary>
    internal static bool IsValidName(string name) =>
        name.Length > 0 && name.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-');
}

/// <summary>This host runs a new cluster, with one monitor and its OSDs.</summary>
public sealed record StartCluster(HostRequest Host) : Goal
{
    /// <summary>The hosts that are to join with a monitor.</summary>
    public ImmutableArray<string> Peers { get; init; } = [];

    /// <summary>The pools whose volumes this host and its peers may attach.</summary>
    public ImmutableArray<string> Pools { get; init; } = [];

    /// <summary>The mode of data connections, "crc" or "secure". The default is secure.</summary>
    public string? Mode { get; init; }

    /// <summary>Whether the disks of all OSDs are encrypted.</summary>
    public bool Encrypts { get; init; }
}

/// <summary>The new cluster has its settings, and its first host has a key of its own.</summary>
public sealed record ConfigureCluster(StartCluster Cluster) : Goal;

/// <summary>The administrator knows what the new cluster can survive, and what to do next.</summary>
public sealed record ReportNewCluster(StartCluster Cluster) : Goal;

/// <summary>This host has its keys, and runs the daemons that its token names and the OSDs on its disks.</summary>
public sealed record JoinCluster(HostRequest Host, SecretToken Token) : Goal;

/// <summary>The administrator knows which of the host's former OSDs were not found.</summary>
public sealed record ReportJoin(string Host) : Goal;

/// <summary>A join token. This is a class, because a record would print its secret.</summary>
/// <param name="hash">Identifies the token in files.</param>
public sealed class SecretToken(string text, string hash)
{
    public string Text => text;

    public string Hash => hash;
}

/// <summary>The result of a token, which can be redeemed only once.</summary>
/// <param name="Daemons">The daemons that got new keys, such as "mon.host2" and "osd.3".</param>
/// <param name="IsComplete">Whether the processes that used the previous keys have been stopped.</param>
public sealed record JoinRecord(string TokenHash, ImmutableArray<string> Daemons, bool IsComplete);
