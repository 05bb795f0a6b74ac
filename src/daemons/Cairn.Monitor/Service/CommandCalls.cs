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
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Service;

/// <summary>Administrative commands, as the leader takes them.</summary>
internal sealed class CommandCalls(
    Proposer proposer,
    StateFeed feed,
    CurrentSettings settings,
    StatusCalls status,
    SafetyCalls safety,
    MemberCalls members,
    EntityIdentity identity,
    ILogger logger)
{
    /// <param name="caller">The sender, for the journal and the cluster's log.</param>
    /// <param name="address">The sender's address, or empty if it is not known.</param>
    public async Task<CommandResult> SubmitAsync(Command command, EntityName caller, string address, CancellationToken cancellationToken)
    {
        if (command.ConfigSet is { } set)
        {
            if (Objection(set) is { } why)
            {
                return ChangeResult.Invalid(why.Code, why.Message).ToWire();
            }

            set.Name = OptionCatalog.Normalize(set.Name); // Else one option could be kept under two names.
        }
        else if (command.ConfigRemove is { } remove)
        {
            remove.Name = OptionCatalog.Normalize(remove.Name);
        }

        RecordCaller(command, caller);

        // The first leader creates the cluster at once. An earlier caller waits for that.
        await feed.WaitForAsync(new Epoch(1), cancellationToken);
        // A repeated command skips the checks, and gets its earlier result again.
        bool isKnown = command.Id.Length == 16 && feed.State.Commands.Find(WireGuid.Read(command.Id)) is not null;
        if (!isKnown && command.HealthMute is { Sticky: false } mute && !await IsRaisedAsync(mute.Code, cancellationToken))
        {
            return ChangeResult.Refused(
                ErrorCode.Refused,
                $"{mute.Code} is not raised now, and the mute would end at once: a sticky one holds for when it is").ToWire();
        }

        int? givenUp = command.OsdRemove is { Confirm: false } removed ? removed.Osd
            : command.OsdDestroy is { Confirm: false } destroyed ? destroyed.Osd
            : null;
        if (!isKnown && givenUp is { } osd && await safety.ObjectionToRemovalAsync(new OsdId(osd), cancellationToken) is { } needed)
        {
            return ChangeResult.Refused(
                ErrorCode.UnsafeToDestroy, $"{needed}: wait until nothing needs it, or confirm with --yes-i-really-mean-it").ToWire();
        }

        if (!isKnown && command.OsdHold is { Maintenance: true, Release: false, Force: false } hold
            && await safety.ObjectionToMaintenanceAsync(hold, cancellationToken) is { } harm)
        {
            return ChangeResult.Refused(ErrorCode.UnsafeToStop, $"{harm}. Nothing was changed; --force does it all the same").ToWire();
        }

        if (!isKnown && await members.PrepareAsync(command, cancellationToken) is { } objection)
        {
            return ChangeResult.Refused(objection.Code, objection.Message).ToWire();
        }

        if (!isKnown && command.AuthSetAuthorities?.Authorities is { } cas && CertificateIssuer.ObjectionTo(cas, identity) is { } unfit)
        {
            return ChangeResult.Refused(ErrorCode.CertificateInvalid, unfit).ToWire();
        }

        Sender sender = new() { Who = caller.ToString(), Address = address };
        ChangeResult result = await proposer.ProposeAsync(
            new Change { Command = settings.Current.Pools.Fill(command), Sender = sender }, cancellationToken);
        if (result.Status == CommandStatus.Ok && !isKnown)
        {
            MonitorLog.Commanded(logger, caller, command.ActionCase, result.Message);
        }

        return result.ToWire();
    }

    private static void RecordCaller(Command command, EntityName caller)
    {
        if (command.NamespaceTake is { } take && caller.Type == EntityType.Client)
        {
            take.Entity = caller.ToString(); // Its writes are identified by the name in its certificate.
        }

        if (command.AuthInvite?.Invitation is { } invitation)
        {
            invitation.InvitedBy = caller.ToString();
        }
    }

    private async Task<bool> IsRaisedAsync(string code, CancellationToken cancellationToken) =>
        (await status.HealthAsync(detail: false, cancellationToken)).Checks.Any(c => c.Code == code);

    // Validates an option before it enters the log. The state can't do that, because the table of options belongs to the daemons.
    private static (ErrorCode Code, string Message)? Objection(ConfigSet set)
    {
        if (set.Section.Split('.')[0] == "client")
        {
            return (
                ErrorCode.OptionMisplaced,
                "clients read no options from the monitors: write it under [client] in the file of the client's host");
        }

        if (set.Section is not ("global" or "mon" or "osd") && !EntityName.TryParse(set.Section, out _))
        {
            return (ErrorCode.InvalidArgument, $"'{set.Section}' is no section: expected global, mon, osd or one daemon's, such as osd.0");
        }

        if (KnownOptions.Find(set.Name) is not { } option)
        {
            return (ErrorCode.OptionUnknown, $"there is no option '{set.Name}'");
        }

        if (option.TakesRestart && option.Name.StartsWith("mon_", StringComparison.Ordinal))
        {
            return (
                ErrorCode.OptionMisplaced,
                $"{option.Name} stands in the file of each monitor's host: monitors need it before they know what they keep for all");
        }

        if (option.IsLocal)
        {
            return (
                ErrorCode.OptionMisplaced,
                $"{option.Name} stands in the file of each host: set for all at once, it could cut daemons off from the cluster");
        }

        try
        {
            OptionValue.Check(option, set.Value);
            return null;
        }
        catch (FormatException e)
        {
            return (ErrorCode.OptionInvalid, $"{option.Name} = '{set.Value}': {e.Message}");
        }
    }
}
