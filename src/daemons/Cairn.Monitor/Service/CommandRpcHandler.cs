using System.Security.Cryptography;
using System.Text;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Cairn.Security;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>Handles administrative commands on the leader.</summary>
/// <remarks>
/// The leader first runs the checks that the state machine cannot run, such as those that need the option table, the
/// statistics or the other monitors. It then proposes the command. The <see cref="CommandSessionTable"/>
/// ensures that a client can retry a command without applying it twice.
/// </remarks>
internal sealed class CommandRpcHandler(
    Proposer proposer,
    StateFeed feed,
    MonitorSettingsProvider settings,
    StatusRpcHandler status,
    SafetyRpcHandler safety,
    MembershipRpcHandler members,
    VolumeRpcHandler volumes,
    OperationRpcHandler operations,
    EntityIdentity identity,
    ILogger logger
)
{
    private const int CommandIdBytes = 16;

    /// <summary>The commands that have passed their safety check and may still be in flight.</summary>
    private readonly List<ApprovedCommand> _approved = [];

    /// <summary>Whether the leader answers a command from its state, without an entry in the log.</summary>
    public static bool IsQuery(Command command)
    {
        if (command.Volume is not null)
        {
            return VolumeService.IsQuery(command.Volume);
        }

        return command.Operation is not null && OperationTracker.IsQuery(command.Operation);
    }

    /// <summary>
    /// Validates and checks a command, commits it, and returns its result or the reason for its refusal.
    /// </summary>
    /// <param name="caller">The sender, for the daemon log and the cluster log.</param>
    /// <param name="address">The sender's address, or empty if it is unknown.</param>
    public async Task<CommandResult> SubmitAsync(
        Command command,
        RpcCaller caller,
        string address,
        CancellationToken cancellationToken
    )
    {
        // The first leader creates the cluster immediately, so a command that arrives before that waits for it.
        await feed.WaitForEpochAsync(new Epoch(1), cancellationToken);

        // The command is rewritten for the log. Its ID is combined with the caller's name, so that the IDs of different
        // callers cannot collide.
        NormalizeOptionName(command);
        RecordCaller(command, caller.Name, caller.Via, address);
        RecordSecretOwner(command, caller.Name, feed.State.Map!);
        command = new Command(command)
        {
            Id = GetScopedId(caller.Name, command.Id),
            Session = command.Session ?? CommandSessionTable.CreateImplicitSession(command.Id),
        };

        // The state machine checks the certificates again, because the command may wait while they are revoked.
        Sender sender = new()
        {
            Entity = caller.Name.ToString(),
            Via = caller.Via,
            Address = address,
            Certificate = Describe(caller.Credential),
            Forwarder = caller.Forwarder is null ? null : Describe(caller.Forwarder.Value),
            LoginKey = caller.LoginKey is null ? null : Describe(caller.LoginKey.Value),
        };

        CommandResult result;
        if (command.Volume is not null)
        {
            // The random salt keeps the client from influencing the ID of a new volume.
            sender.Salt = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));
            result = await volumes.SubmitAsync(command, sender, cancellationToken);
        }
        else if (command.Operation is not null)
        {
            result = await operations.SubmitAsync(command, sender, cancellationToken);
            foreach (OperationStatus operation in result.OperationReply?.Operations ?? [])
            {
                operation.Remedies.AddRange(status.GetRemedies(operation));
            }
        }
        else
        {
            result = await CheckAndCommitAsync(command, caller, sender, cancellationToken);
            result.Remedies.AddRange(status.GetRemedies(command, result.ErrorNumber));
        }

        result.Stamp = feed.State.Sessions.Stamp;
        return result;
    }

    /// <summary>Checks a command's preconditions and safety, commits it, and logs its success.</summary>
    private async Task<CommandResult> CheckAndCommitAsync(
        Command command,
        RpcCaller caller,
        Sender sender,
        CancellationToken cancellationToken
    )
    {
        // A retry skips the checks, because they may fail now that the command has taken effect.
        ChangeResult? reply = feed.State.Sessions.FindReply(sender.Entity, command.Session);
        reply ??= ValidateArguments(command);
        reply ??= await CheckPreconditionsAsync(command, cancellationToken);
        if (reply is not null)
        {
            // An earlier copy of the command may have been committed during the checks, and may have made them fail.
            reply = feed.State.Sessions.FindReply(sender.Entity, command.Session) ?? reply;
            return reply.ToWire();
        }

        OsdMap mapBefore = GetMap();
        Change change = new() { Command = settings.Current.Pools.ApplyTo(command, mapBefore), Sender = sender };

        // If the state changes between the safety check and the commit, the command is not applied and is checked
        // again.
        ChangeResult result;
        do
        {
            result = await CheckSafetyAndProposeAsync(command, change, cancellationToken);
        } while (SafetyPolicy.MustCheckAgain(result));

        CommandResult completed = result.ToWire();
        if (result.Status == CommandStatus.Ok)
        {
            completed.Message += await WarnAboutAbsentMonitorsAsync(mapBefore, cancellationToken);
            MonitorLog.CommandCompleted(logger, caller, command.ActionCase, completed.Message);
        }

        return completed;
    }

    /// <inheritdoc cref="AbsentMonitorWarning.Format" path="/summary"/>
    private async Task<string> WarnAboutAbsentMonitorsAsync(OsdMap mapBefore, CancellationToken cancellationToken)
    {
        OsdMap map = GetMap();
        string[] revoked = AbsentMonitorWarning.FindRevokedMonitors(mapBefore, map);
        if (revoked.Length == 0)
        {
            return "";
        }

        string[] reachable = await members.GetReachableMonitorsAsync(cancellationToken);
        return AbsentMonitorWarning.Format(map, revoked, reachable);
    }

    private static SenderCertificate Describe(Credential credential) =>
        new()
        {
            Entity = credential.Name.ToString(),
            Generation = credential.Generation,
            KeyId = credential.KeyId,
        };

    private static bool HasValidId(Command command) => command.Id.Length == CommandIdBytes;

    /// <summary>
    /// Validates the arguments that the state machine cannot: a configuration option, or a recovery key.
    /// </summary>
    /// <returns>The error, or null if the command's option or recovery key is valid or it has neither.</returns>
    private ChangeResult? ValidateArguments(Command command)
    {
        if (command.ConfigSet is not null)
        {
            (ErrorCode Code, string Message)? error = ValidateOption(command.ConfigSet, GetMap());
            if (error is not null)
            {
                return ChangeResult.Invalid(error.Value.Code, error.Value.Message);
            }
        }

        if (command.EncryptionSet is { HasRecoveryKey: true })
        {
            // The key is valid if it can be parsed (otherwise it is null) and encodes back to exactly the same bytes.
            ByteString publicKey = command.EncryptionSet.RecoveryKey;
            using RecoveryKey? key = RecoveryKey.FromPublicKey(publicKey);
            bool isCanonicalKey = key?.PublicKey == publicKey;
            if (!isCanonicalKey)
            {
                return ChangeResult.Invalid("the recovery key must be a public RSA-4096 key in DER");
            }
        }

        return null;
    }

    /// <summary>
    /// Checks commands that mute a health check, change the monitors, or need the CA key. This may modify the
    /// command: a monitor's removal gets the version of the member list, and a host's revocation gets the reachable
    /// monitors.
    /// </summary>
    /// <returns>The refusal, or null if the command can proceed.</returns>
    private async Task<ChangeResult?> CheckPreconditionsAsync(Command command, CancellationToken cancellationToken)
    {
        if (command.HealthMute is not null)
        {
            ChangeResult? muteRefusal = await CheckMuteAsync(command.HealthMute, cancellationToken);
            if (muteRefusal is not null)
            {
                return muteRefusal;
            }
        }

        (ErrorCode Code, string Message)? membershipError = await members.PrepareCommandAsync(
            command,
            cancellationToken
        );
        if (membershipError is not null)
        {
            return ChangeResult.Refused(membershipError.Value.Code, membershipError.Value.Message);
        }

        return CheckTrustedCas(command) ?? CheckMonitorToken(command.AuthCreateToken);
    }

    /// <summary>
    /// Refuses a join token for a monitor unless it was created with the CA key. The whole cluster believes a monitor, so
    /// the thief of an administrator's key could otherwise run one, and let it answer the lockout.
    /// </summary>
    private ChangeResult? CheckMonitorToken(AuthCreateToken? create)
    {
        if (create?.Token is not { } token || !token.Entity.StartsWith("mon.", StringComparison.Ordinal))
        {
            return null;
        }

        if (identity.TrustedCas.All.Any(ca => CaSignatures.IsSignedBy(ca, token, create.CaSignature)))
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.PermissionDenied,
            "a token for a monitor must be signed with the CA key; run the 'cairn' of this release on a host that has it"
        );
    }

    /// <summary>Returns why a command's list of trusted CAs is refused, or null if it is valid or absent.</summary>
    private ChangeResult? CheckTrustedCas(Command command)
    {
        if (command.AuthSetTrustedCas?.TrustedCas is null)
        {
            return null;
        }

        (ErrorCode Code, string Message)? error = CertificateIssuer.ValidateTrustedCas(
            command.AuthSetTrustedCas,
            GetMap(),
            identity
        );
        return error is null ? null : ChangeResult.Refused(error.Value.Code, error.Value.Message);
    }

    /// <summary>Returns the current map. It exists, because every command waits for the first epoch.</summary>
    private OsdMap GetMap()
    {
        return feed.State.Map ?? throw new InvalidOperationException("the cluster has no map yet");
    }

    /// <returns>The refusal, or null if the health check is active or can be muted in advance.</returns>
    private async Task<ChangeResult?> CheckMuteAsync(Maps.Commands.HealthMute mute, CancellationToken cancellationToken)
    {
        bool isKnownCheck = HealthCodes.IsKnown(mute.Code);
        if (mute.Sticky && isKnownCheck)
        {
            return null;
        }

        HealthReport health = await status.GetHealthAsync(detail: false, cancellationToken);
        if (health.Checks.Any(check => check.Code == mute.Code))
        {
            return null;
        }

        string reason = isKnownCheck
            ? "the health check is not active; use --sticky to mute it in advance"
            : "there is no such health check; see 'cairn health detail'";
        return ChangeResult.Refused(ErrorCode.Refused, $"cannot mute {mute.Code}: {reason}");
    }

    /// <summary>Runs the command's safety check, if it has one, and proposes the change unless it is unsafe.</summary>
    private async Task<ChangeResult> CheckSafetyAndProposeAsync(
        Command command,
        Change change,
        CancellationToken cancellationToken
    )
    {
        // A client may send copies of a command through several monitors, and each is checked at a different moment.
        // One copy must not be refused while another takes effect, because a refusal claims that nothing has changed.
        bool mustAgreeWithCopies = MayCopiesBeJudgedDifferently(command);

        // The refusal is null if the command is safe or has no check.
        ChangeResult? refusal = await safety.CheckAsync(change, cancellationToken);
        if (mustAgreeWithCopies)
        {
            // If another copy was approved, this one gets its result. Otherwise it is refused or proposed as below.
            return await JoinApprovedCopyOrDecide(change, refusal).WaitAsync(cancellationToken);
        }

        if (refusal is not null)
        {
            return refusal;
        }

        return await proposer.ProposeAsync(change, cancellationToken);
    }

    /// <summary>Whether a command has a safety check, and an ID by which its copies are recognized.</summary>
    private static bool MayCopiesBeJudgedDifferently(Command command) =>
        IsDestructiveAndNotForced(command) && HasValidId(command);

    private static bool IsDestructiveAndNotForced(Command command)
    {
        // IsForced returns null for a command that is not destructive.
        return SafetyPolicy.IsForced(command) == false;
    }

    /// <summary>
    /// Refuses or proposes a checked command. A client may send copies through several monitors, and each is checked at
    /// a different moment. Once one has been approved, the others share its result, because a refusal would claim that
    /// nothing was changed.
    /// </summary>
    /// <param name="change">The change that contains the command.</param>
    /// <param name="refusal">The outcome of this copy's safety check, or null if it has passed.</param>
    private Task<ChangeResult> JoinApprovedCopyOrDecide(Change change, ChangeResult? refusal)
    {
        lock (_approved)
        {
            _approved.RemoveAll(static approved => approved.Result.IsCompleted);
            ApprovedCommand? inFlight = _approved.Find(approved => approved.Id == change.Command.Id);
            if (inFlight is not null)
            {
                return inFlight.Result;
            }

            if (refusal is not null)
            {
                // If another copy has already been applied, that may be why the check failed, so its stored reply is
                // used.
                ChangeResult? reply = feed.State.Sessions.FindReply(change.Sender.Entity, change.Command.Session);
                return Task.FromResult(reply ?? refusal);
            }

            // Other copies may wait for this proposal, so it is not canceled with this caller's request.
            ByteString id = change.Command.Id;
            Task<ChangeResult> result = proposer.ProposeAsync(change, CancellationToken.None);
            _approved.Add(new ApprovedCommand(id, result));
            return result;
        }
    }

    /// <summary>
    /// Returns the ID under which a command is logged. A caller chooses its own IDs, so they are made unique to it.
    /// Otherwise it could create a pool or volume with the identity of another.
    /// </summary>
    private static ByteString GetScopedId(EntityName caller, ByteString id)
    {
        if (id.Length != CommandIdBytes)
        {
            return id;
        }

        byte[] callerName = Encoding.UTF8.GetBytes($"{caller}");
        byte[] hash = SHA256.HashData([.. id.Span, .. callerName]);
        return ByteString.CopyFrom(hash, 0, CommandIdBytes);
    }

    /// <summary>
    /// Makes the caller the owner of the secret that a command changes. Only an administrator can name another owner, the
    /// S3 gateway, in order to restore a key for SSE-S3. An administrator could also issue that client's certificate.
    /// </summary>
    private static void RecordSecretOwner(Command command, EntityName caller, OsdMap map)
    {
        Secret? secret = command.SecretPut ?? command.SecretRemove;
        if (secret is null)
        {
            return;
        }

        bool isForGateway = command.SecretPut?.Owner == ClientCaps.S3Gateway;
        bool isAdministrator = MonCaps.Parse(ClientCaps.Get(map, $"{caller}").Mon).Allows(Access.All);
        if (!isForGateway || !isAdministrator)
        {
            secret.Owner = caller.ToString();
        }
    }

    /// <summary>Overwrites the fields that describe the caller with what the monitor has authenticated.</summary>
    private static void RecordCaller(Command command, EntityName caller, string via, string address)
    {
        if (command.NamespaceAcquire is not null && caller.Type == EntityType.Client)
        {
            // A client's writes are identified by the name in its certificate.
            command.NamespaceAcquire.Entity = caller.ToString();
        }

        if (command.AuthCreateToken?.Token is { } token)
        {
            token.CreatedBy = caller.ToString();
            token.Via = via;
        }

        command.OsdCreate?.CreatedBy = caller.ToString();
        command.AuthIssue?.Certificate?.Address = address;
    }

    /// <summary>
    /// Validates an option before it enters the log. The state machine cannot do that, because the option table belongs
    /// to the daemons.
    /// </summary>
    /// <returns>The error, or null if the option can be set.</returns>
    private static (ErrorCode Code, string Message)? ValidateOption(ConfigSet set, OsdMap map)
    {
        string entityType = set.Section.Split('.')[0];
        if (entityType == "client")
        {
            return (
                ErrorCode.OptionMisplaced,
                "clients do not read the central configuration; "
                    + "set the option in the [client] section of the configuration file on the client's host"
            );
        }

        bool isGroupSection = set.Section is "global" or "mon" or "osd";
        if (!isGroupSection && !EntityName.TryParse(set.Section, out _))
        {
            return (
                ErrorCode.InvalidArgument,
                $"invalid section '{set.Section}': expected global, mon, osd, or a daemon name such as osd.0"
            );
        }

        ConfigOption? option = KnownOptions.Find(set.Name);
        if (option is null)
        {
            string suggestion = KnownOptions.Catalog.FormatSuggestion(set.Name, maxEdits: 5);
            return (ErrorCode.OptionUnknown, $"unknown option '{set.Name}'{suggestion}");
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
                $"{option.Name} cannot be set in the central configuration, "
                    + "because an incorrect value could disconnect daemons; "
                    + "set it in the configuration file on each host"
            );
        }

        if (option.Kind == OptionKind.Url && HasUserInfo(set.Value))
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

    private static bool HasUserInfo(string url) =>
        Uri.TryCreate(url, UriKind.Absolute, out Uri? parsed) && parsed.UserInfo.Length > 0;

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

    private sealed record ApprovedCommand(ByteString Id, Task<ChangeResult> Result);
}
