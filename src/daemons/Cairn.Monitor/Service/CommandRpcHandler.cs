using System.Security.Cryptography;
using System.Text;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Cairn.Security;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>Handles administrative commands on the leader.</summary>
internal sealed class CommandRpcHandler(
    Proposer proposer,
    StateFeed feed,
    MonitorSettingsProvider settings,
    StatusRpcHandler status,
    SafetyRpcHandler safety,
    MembershipRpcHandler members,
    VolumeRpcHandler volumes,
    EntityIdentity identity,
    ILogger logger
)
{
    private readonly List<(ByteString Id, Task<ChangeResult> Result)> _approved = [];

    /// <param name="caller">The sender, for the daemon log and the cluster log.</param>
    /// <param name="address">The sender's address, or empty if it is unknown.</param>
    public async Task<CommandResult> SubmitAsync(
        Command command,
        RpcCaller caller,
        string address,
        CancellationToken cancellationToken
    )
    {
        // The first leader creates the cluster immediately. An earlier caller waits for that.
        await feed.WaitForEpochAsync(new Epoch(1), cancellationToken);
        if (command.ConfigSet is { } set && ValidateOption(set, feed.State.Map!) is { } error)
        {
            return ChangeResult.Invalid(error.Code, error.Message).ToWire();
        }

        if (command.EncryptionSet is { HasRecoveryKey: true, RecoveryKey: var publicKey })
        {
            using RecoveryKey? key = RecoveryKey.FromPublicKey(publicKey);
            if (key?.PublicKey != publicKey)
            {
                return ChangeResult.Invalid("the recovery key must be a public RSA-4096 key in DER").ToWire();
            }
        }

        NormalizeOptionName(command);
        RecordCaller(command, caller.Name, caller.Via, address);

        command = new Command(command) { Id = GetScopedId(caller.Name, command.Id) };
        Sender sender = new()
        {
            Entity = caller.Name.ToString(),
            Via = caller.Via,
            Address = address,
        };
        if (command.Volume is not null)
        {
            sender.Salt = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));
            return await volumes.SubmitAsync(command, sender, cancellationToken);
        }

        // A retried command skips the checks and gets its earlier result again.
        bool isRetry = command.Id.Length == 16 && feed.State.Commands.Find(WireGuid.Read(command.Id)) is not null;
        if (
            !isRetry
            && command.HealthMute is { } mute
            && !(mute.Sticky && HealthCodes.IsKnown(mute.Code))
            && !await IsHealthCheckActiveAsync(mute.Code, cancellationToken)
        )
        {
            return ChangeResult
                .Refused(
                    ErrorCode.Refused,
                    $"cannot mute {mute.Code}: "
                        + (
                            HealthCodes.IsKnown(mute.Code)
                                ? "the health check is not active; use --sticky to mute it in advance"
                                : "there is no such health check; see 'cairn health detail'"
                        )
                )
                .ToWire();
        }

        if (!isRetry && await members.PrepareCommandAsync(command, cancellationToken) is { } membershipError)
        {
            return ChangeResult.Refused(membershipError.Code, membershipError.Message).ToWire();
        }

        if (
            !isRetry
            && command.AuthSetTrustedCas is { TrustedCas: not null } cas
            && CertificateIssuer.ValidateTrustedCas(cas, feed.State.Map!, identity) is { } caError
        )
        {
            return ChangeResult.Refused(caError.Code, caError.Message).ToWire();
        }

        Change change = new() { Command = settings.Current.Pools.ApplyTo(command), Sender = sender };
        ChangeResult result;
        do
        {
            result =
                SafetyPolicy.IsForced(command) == false && command.Id.Length == 16
                    ? await Approve(change, await safety.CheckAsync(change, cancellationToken))
                        .WaitAsync(cancellationToken)
                    : await safety.CheckAsync(change, cancellationToken)
                        ?? await proposer.ProposeAsync(change, cancellationToken);
        } while (SafetyPolicy.MustCheckAgain(result));
        if (result.Status == CommandStatus.Ok && !isRetry)
        {
            MonitorLog.CommandCompleted(logger, caller, command.ActionCase, result.Message);
        }

        return result.ToWire();
    }

    /// <summary>
    /// Proposes a checked command. A client may send copies through several monitors, and each is checked at a
    /// different moment. Once one has been approved, the others share its result, because a refusal would claim that
    /// nothing was changed.
    /// </summary>
    private Task<ChangeResult> Approve(Change change, ChangeResult? refusal)
    {
        lock (_approved)
        {
            _approved.RemoveAll(static a => a.Result.IsCompleted);
            if (_approved.Find(a => a.Id == change.Command.Id).Result is { } running)
            {
                return running;
            }

            if (refusal is not null && feed.State.Commands.Find(WireGuid.Read(change.Command.Id)) is null)
            {
                return Task.FromResult(refusal);
            }

            _approved.Add((change.Command.Id, proposer.ProposeAsync(change, CancellationToken.None)));
            return _approved[^1].Result;
        }
    }

    /// <summary>
    /// Returns the ID under which a command is logged. A caller chooses its own IDs, so they are made unique to it.
    /// Otherwise it could obtain another caller's result, or create a volume with another volume's ID.
    /// </summary>
    private static ByteString GetScopedId(EntityName caller, ByteString id)
    {
        // A monitor's command may be retried through another monitor.
        bool isKept = caller.Type == EntityType.Monitor || id.Length != 16;
        return isKept
            ? id
            : ByteString.CopyFrom(SHA256.HashData([.. id.Span, .. Encoding.UTF8.GetBytes($"{caller}")]), 0, id.Length);
    }

    private static void RecordCaller(Command command, EntityName caller, string via, string address)
    {
        if (command.NamespaceAcquire is { } acquire && caller.Type == EntityType.Client)
        {
            acquire.Entity = caller.ToString(); // Its writes are identified by the name in its certificate.
        }

        if (command.AuthCreateToken?.Token is { } token)
        {
            (token.CreatedBy, token.Via) = (caller.ToString(), via);
        }

        command.OsdCreate?.CreatedBy = caller.ToString();
        (command.SecretPut ?? command.SecretRemove)?.Owner = caller.ToString();
        command.AuthIssue?.Certificate?.Address = address;
    }

    private async Task<bool> IsHealthCheckActiveAsync(string code, CancellationToken cancellationToken) =>
        (await status.GetHealthAsync(detail: false, cancellationToken)).Checks.Any(c => c.Code == code);

    // Validates an option before it enters the log. The state machine cannot do that, because the option table belongs
    // to the daemons.
    private static (ErrorCode Code, string Message)? ValidateOption(ConfigSet set, OsdMap map)
    {
        if (set.Section.Split('.')[0] == "client")
        {
            return (
                ErrorCode.OptionMisplaced,
                "clients do not read the central configuration; set the option in the [client] section of the configuration file on the "
                    + "client's host"
            );
        }

        if (set.Section is not ("global" or "mon" or "osd") && !EntityName.TryParse(set.Section, out _))
        {
            return (
                ErrorCode.InvalidArgument,
                $"invalid section '{set.Section}': expected global, mon, osd, or a daemon name such as osd.0"
            );
        }

        if (KnownOptions.Find(set.Name) is not { } option)
        {
            return (
                ErrorCode.OptionUnknown,
                $"unknown option '{set.Name}'{KnownOptions.Catalog.FormatSuggestion(set.Name, maxEdits: 5)}"
            );
        }

        if (option.RequiresRestart && option.Name.StartsWith("mon_", StringComparison.Ordinal))
        {
            return (
                ErrorCode.OptionMisplaced,
                $"{option.Name} cannot be set in the central configuration, because monitors need it at startup; "
                    + "set it in the configuration file on each monitor host"
            );
        }

        if (option.IsLocal)
        {
            return (
                ErrorCode.OptionMisplaced,
                $"{option.Name} cannot be set in the central configuration, because an incorrect value could disconnect daemons; "
                    + "set it in the configuration file on each host"
            );
        }

        if (
            option.Kind == OptionKind.Url
            && Uri.TryCreate(set.Value, UriKind.Absolute, out Uri? url)
            && url.UserInfo.Length > 0
        )
        {
            return (
                ErrorCode.OptionInvalid,
                $"{option.Name} must not contain a user name or password: they would not be sent to the server, "
                    + "and the central configuration appears in logs"
            );
        }

        try
        {
            OptionValueParser.Validate(option, set.Value);
            return KnownOptions.ValidateSection(option, set.Section, map);
        }
        catch (FormatException e)
        {
            return (ErrorCode.OptionInvalid, $"invalid value '{set.Value}' for {option.Name}: {e.Message}");
        }
    }

    /// <summary>Prevents one option from being stored under two names.</summary>
    private static void NormalizeOptionName(Command command)
    {
        if (command.ConfigSet is { } set)
        {
            set.Name = OptionCatalog.NormalizeName(set.Name);
        }
        else if (command.ConfigRemove is { } remove)
        {
            remove.Name = OptionCatalog.NormalizeName(remove.Name);
        }
    }
}
