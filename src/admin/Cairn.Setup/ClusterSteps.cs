using Cairn.Admin;
using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Hosts;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Redundancy;

namespace Cairn.Setup;

/// <summary>Applies the steps that change the cluster.</summary>
/// <param name="connect">Creates a connection. That is delayed, because a host may get its key in an earlier step.</param>
/// <param name="report">Receives messages for the administrator.</param>
internal sealed class ClusterSteps(Func<CairnAdmin> connect, Action<string> report) : IAsyncDisposable
{
    private static readonly TimeSpan PeerTokenLifetime = TimeSpan.FromHours(1);

    private CairnAdmin? _admin;

    /// <summary>The map of the current plan. Its steps affect only the OSDs that had their IDs in this map.</summary>
    private OsdMap? _map;

    public CairnAdmin Admin => _admin ??= connect();

    public async Task<OsdMap> GetMapAsync(CancellationToken cancellationToken)
    {
        MapUpdate update = await Admin.Connection.CallAsync(
            static (monitor, call) => monitor.GetMapsAsync(new GetMapsRequest { Confirm = true }, call),
            cancellationToken
        );
        _map = OsdMap.Decode(update.Full.Span);

        // The map can change which CAs this client trusts.
        Admin.Connection.Identity.ApplyMap(_map);
        return _map;
    }

    public Task ApplyAsync(Step step, CancellationToken cancellationToken) =>
        step switch
        {
            Step.RegisterOsd osd => Admin.Osds.CreateOnHostAsync(osd.Uuid, osd.Id, osd.Host, cancellationToken),
            Step.MoveOsd osd => MoveAsync(osd, cancellationToken),
            Step.WithdrawOsd osd => WithdrawAsync(osd, cancellationToken),
            Step.DrainAndDestroyOsd osd => DrainAndDestroyAsync(osd.Id, cancellationToken),
            Step.RegisterMonitor monitor => RegisterAsync(monitor, cancellationToken),
            Step.SetConnectionMode mode => Admin.Encryption.SetModeAsync(mode.IsSecure, cancellationToken),
            Step.EncryptByDefault => Admin.Encryption.SetDefaultAsync(encryptsNewOsds: true, cancellationToken),
            Step.GrantPool grant => Admin.Hosts.GrantPoolAsync(grant.Host, grant.Pool, cancellationToken),
            Step.ReportRedundancy redundancy => ReportRedundancyAsync(redundancy.Monitor, cancellationToken),
            Step.InvitePeers peers => InviteAsync(peers, cancellationToken),
            _ => throw new AdminException(
                ErrorCode.NotSupported,
                $"{step.GetType().Name} is not possible on this host"
            ),
        };

    /// <param name="directory">The directory for the daemon's key.</param>
    public async Task IssueCertificateAsync(
        Step.IssueCertificate step,
        string directory,
        CancellationToken cancellationToken
    )
    {
        try
        {
            IssuanceRequest request = new(step.Daemon, Hosts: [], step.KeepsOld);
            IssueOptions options = new(Admin.Auth.TlsDirectory, directory, IfNeeded: true);
            await Admin.Auth.IssueAsync(request, options, cancellationToken);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            throw new AdminException(e.Reason, $"{step.Daemon} has no valid key: {e.Message}; {step.Advice}", e);
        }
    }

    /// <summary>Closes the connection. The next step opens another, with the key that the host has then.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_admin is not null)
        {
            await _admin.DisposeAsync();
            _admin = null;
        }
    }

    private SelectedOsds Select(int id) => new(_map!, [id], [$"osd.{id}"]);

    /// <summary>The OSD starts even if it cannot be moved, because PGs may need its data.</summary>
    private async Task MoveAsync(Step.MoveOsd osd, CancellationToken cancellationToken)
    {
        try
        {
            await Admin.Hosts.MoveOsdAsync(osd.Id, osd.Host, cancellationToken);
            report($"moved osd.{osd.Id} to {osd.Host} in the CRUSH map");
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            report(
                $"osd.{osd.Id} is under another host in the CRUSH map; to move it, run "
                    + $"'cairn osd crush move osd.{osd.Id} host={osd.Host} root=default' as an administrator"
            );
        }
    }

    private Task<CommandOutcome> WithdrawAsync(Step.WithdrawOsd osd, CancellationToken cancellationToken)
    {
        Command command = osd.KeepsId
            ? new()
            {
                OsdDestroy = new() { Osd = osd.Id, Confirm = true },
            }
            : new()
            {
                OsdRemove = new() { Osd = osd.Id, Confirm = true },
            };
        return Admin.Connection.ApplyAsync(Select(osd.Id).Bind(command), cancellationToken);
    }

    private async Task DrainAndDestroyAsync(int id, CancellationToken cancellationToken)
    {
        try
        {
            OperationInfo operation = await Admin.Operations.ReplaceAsync(
                Select(id),
                skipDrain: false,
                cancellationToken
            );
            await Admin.Operations.WaitAsync(operation.Id, timeout: default, cancellationToken);
        }
        catch (AdminException e) when (!cancellationToken.IsCancellationRequested)
        {
            throw new AdminException(
                e.Reason,
                $"osd.{id} was not replaced: {e.Message}. To use other options, run 'cairn osd replace {id}' yourself, "
                    + "and then this command again",
                e
            )
            {
                Remedies = e.Remedies,
            };
        }
    }

    private async Task RegisterAsync(Step.RegisterMonitor monitor, CancellationToken cancellationToken)
    {
        CommandOutcome outcome = await Admin.Monitors.AddAsync(
            monitor.Name,
            monitor.Endpoint,
            raftAddress: null,
            isMove: monitor.IsMember,
            cancellationToken
        );
        report(outcome.Message);
    }

    private async Task ReportRedundancyAsync(string monitor, CancellationToken cancellationToken)
    {
        IReadOnlyList<CentralOption> central = await Admin.Config.ListAsync($"mon.{monitor}", cancellationToken);
        CairnConfig config = KnownOptions
            .LoadConfig(Admin.Connection.Config.Path, $"mon.{monitor}")
            .WithCentralOptions(central.Select(static option => KeyValuePair.Create(option.Name, option.Value)));

        OsdMap map = await GetMapAsync(cancellationToken);
        string? summary = RedundancySummary.Describe(map, config.GetInt("osd_pool_default_size"));
        if (summary is not null)
        {
            report(summary);
        }
    }

    private async Task InviteAsync(Step.InvitePeers step, CancellationToken cancellationToken)
    {
        HostJoinOptions options = new()
        {
            Monitor = true,
            Pools = step.Pools,
            Lifetime = PeerTokenLifetime,
        };
        foreach (HostToken token in await Admin.Hosts.AddAsync([.. step.Peers], options, cancellationToken))
        {
            foreach (string line in token.FormatInstructions(step.Command, PeerTokenLifetime))
            {
                report(line);
            }
        }
    }
}
