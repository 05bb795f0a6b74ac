using System.CommandLine;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Change = Cairn.Maps.Commands.Command;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth issue`: issues a new key and certificate, and revokes the entity's earlier ones. On a host that has the CA key, the command
/// signs the certificate itself and needs no certificate of its own. On other hosts it creates a join token and redeems it immediately, so
/// that the monitors sign.
/// </summary>
internal sealed class IssueCommand
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan TokenLifetime = TimeSpan.FromMinutes(2);

    private readonly CertificateRequestOptions _request = new();

    private readonly Option<DirectoryInfo?> _outputDirectory = new("--output-dir")
    {
        Description = "Directory to write the new files to. Default: the directory that contains ca.crt.", HelpName = "DIR",
    };

    private readonly Option<bool> _offline = new("--offline")
    {
        Description = "Do not contact the monitors or revoke anything. Use this before the cluster is running. Requires the CA key.",
    };

    private readonly Option<bool> _ifNeeded = new("--if-needed")
    {
        Description = "Do nothing if the entity already has a valid certificate in the target directory.",
    };

    public static Command Create()
    {
        IssueCommand issue = new();
        CertificateRequestOptions request = issue._request;
        return new Command("issue", "Issue a certificate and key to an entity, and revoke its previous certificates.")
        {
            request.Entity, AuthCommands.TlsDirectoryOption, issue._outputDirectory, request.Hosts, request.KeepOld, request.Confirm,
            issue._offline, issue._ifNeeded,
        }.WithAction(issue.RunAsync);
    }

    private async Task RunAsync(Invocation cli, CancellationToken cancellationToken)
    {
        EntityName entity = cli.Get(_request.Entity);
        string tlsDirectory = AuthCommands.GetTlsDirectory(cli);
        string target = cli.Get(_outputDirectory)?.FullName ?? tlsDirectory;
        IssueView view = new(entity.ToString(), target, RevokedPrevious: false);
        if (cli.Get(_ifNeeded)
            && HasValidCertificate(target, entity, cli.Get(_offline) ? null : await cli.Monitors.GetMapAsync(cancellationToken)))
        {
            cli.Show(view, output => output.WriteLine($"{target}/{entity}.crt exists and is valid"));
            return;
        }

        bool? revokedLocally = await TryIssueLocallyAsync(cli, tlsDirectory, target, cancellationToken);
        if (revokedLocally is null)
        {
            await TokenCommands.RedeemAsync(
                await _request.CreateTokenAsync(cli, TokenLifetime, cancellationToken), target, cli.Time, cancellationToken);
        }

        view = view with { RevokedPrevious = revokedLocally ?? !cli.Get(_request.KeepOld) };
        cli.Show(view, output =>
        {
            output.WriteLine($"issued {target}/{entity}.crt and {entity}.key");
            output.WriteLine(view.RevokedPrevious
                ? $"revoked all previous certificates for {entity}; any other host that uses a revoked certificate needs a join token from "
                    + $"'cairn auth token {entity} --keep-old'"
                : "no certificates were revoked");
        });
    }

    /// <returns>Whether the previous certificates were revoked, or null if the key of the current CA is not on this host.</returns>
    private async Task<bool?> TryIssueLocallyAsync(Invocation cli, string tlsDirectory, string target, CancellationToken cancellationToken)
    {
        EntityName entity = cli.Get(_request.Entity);
        TrustedCas trustedCas = TrustedCas.Read(tlsDirectory);
        using ClusterCa? ca = cli.Get(_offline) ? ClusterCa.Open(tlsDirectory) : TryOpenCa(tlsDirectory, trustedCas.Current);
        if (ca is null)
        {
            return null;
        }

        uint? afterRevocation = null;
        uint generation = Math.Max(ReadGeneration(tlsDirectory, entity), ReadGeneration(target, entity));
        if (!cli.Get(_offline))
        {
            await using MonitorConnection monitorConnection = new(
            cli.Config, cli.Time, null, ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, cli.Time));
            ProbeReply[] replies = await ProbeMonitorsAsync(monitorConnection, cancellationToken);
            if (replies.Any(static r => r is { HasLeader: true, Epoch: > 0 }))
            {
                OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
                if (monitorConnection.Identity.TrustedCas.Current.Subject != ca.Certificate.Subject)
                {
                    return null;
                }

                Directory.CreateDirectory(target); // If the directory cannot be created, fail before anything is revoked.
                afterRevocation = await RevokeOldCertificatesAsync(cli, monitorConnection, cancellationToken);
                generation = afterRevocation ?? map.GetNextCertGeneration(entity.ToString());
            }
            else
            {
                generation = replies.Select(static r => r.Epoch).Append(generation).Max();
                await cli.Error.WriteLineAsync(
                    $"cairn: the previous certificates of {entity} were not revoked because "
                    + $"{(replies.Length == 0 ? "no monitor responded" : "the monitors have no quorum")}; "
                    + "if the new certificate is rejected as revoked, run this command again once the monitors are available");
            }
        }

        ca.Issue(target, new Credential(entity, generation), cli.Time, cli.Get(_request.Hosts) ?? []);
        return afterRevocation is not null;
    }

    /// <returns>The generation for the new certificate, or null if nothing was revoked.</returns>
    private async Task<uint?> RevokeOldCertificatesAsync(
        Invocation cli, MonitorConnection monitorConnection, CancellationToken cancellationToken)
    {
        if (cli.Get(_request.KeepOld))
        {
            return null;
        }

        AuthRevoke revoke = new() { Entity = cli.Get(_request.Entity).ToString(), Confirm = cli.Get(_request.Confirm) };
        CommandResult result = await monitorConnection.SubmitAsync(new Change { AuthRevoke = revoke }, cancellationToken);
        if (result.Status == CommandStatus.Invalid)
        {
            // The cluster still has daemons of an older release. New hosts must be able to join during an upgrade.
            await cli.Error.WriteLineAsync($"cairn: the previous certificates of {revoke.Entity} were not revoked: {result.Message}");
            return null;
        }

        return result.Status == CommandStatus.Ok ? result.Generation : throw new CliException(result.Code, result.Message);
    }

    /// <summary>Probes all monitors concurrently, and returns as soon as one reports a leader.</summary>
    private static async Task<ProbeReply[]> ProbeMonitorsAsync(MonitorConnection monitorConnection, CancellationToken cancellationToken)
    {
        List<ProbeReply> replies = [];
        bool hasUntrustedMonitor = false;
        CallOptions options = new(deadline: monitorConnection.Time.GetDeadline(ProbeTimeout), cancellationToken: cancellationToken);
        Task<ProbeReply>[] probes = [.. monitorConnection.Clients.Select(m => m.ProbeAsync(new ProbeRequest(), options).ResponseAsync)];
        await foreach (Task<ProbeReply> probe in Task.WhenEach(probes))
        {
            if (probe.IsCompletedSuccessfully)
            {
                replies.Add(await probe);
                if (replies[^1].HasLeader)
                {
                    break;
                }
            }
            else if (probe.Exception?.InnerException is RpcException { Status.DebugException: { } cause }
                && cause.GetBaseException() is AuthenticationException)
            {
                hasUntrustedMonitor = true;
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
        return replies.Count == 0 && hasUntrustedMonitor
            ? throw new CliException(
                ErrorCode.CertificateUntrusted,
                "the monitors' certificates were issued by a CA that this host does not trust; if the CA was rotated, "
                + "rejoin with a token from 'cairn auth token'")
            : [.. replies];
    }

    private static ClusterCa? TryOpenCa(string tlsDirectory, X509Certificate2 authority)
    {
        try
        {
            return ClusterCa.Open(tlsDirectory, authority);
        }
        catch (IdentityException)
        {
            return null;
        }
    }

    private static bool HasValidCertificate(string tlsDirectory, EntityName entity, OsdMap? map)
    {
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(tlsDirectory, entity);
            return identity.Credential.GetRevocationReason(map) is null;
        }
        catch (IdentityException)
        {
            return false;
        }
    }

    /// <summary>
    /// Reads the generation of the old certificate. If no monitor is available, the new certificate gets the same generation.
    /// </summary>
    private static uint ReadGeneration(string tlsDirectory, EntityName entity)
    {
        try
        {
            using X509Certificate2 old = X509CertificateLoader.LoadCertificateFromFile(Path.Combine(tlsDirectory, $"{entity}.crt"));
            return Credential.TryRead(old, out Credential holder) ? holder.Generation : 0;
        }
        catch (Exception e) when (e is IOException or System.Security.Cryptography.CryptographicException)
        {
            return 0;
        }
    }
}

internal sealed record IssueView(string Entity, string TlsDirectory, bool RevokedPrevious);
