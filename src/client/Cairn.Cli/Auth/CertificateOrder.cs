using System.CommandLine;
using System.Security.Cryptography;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Change = Cairn.Maps.Commands.Command;
using Invitation = Cairn.Maps.Wire.Invitation;

namespace Cairn.Cli.Auth;

/// <summary>The options of `auth issue` and `auth token` that describe the requested certificate.</summary>
internal sealed class CertificateOrder
{
    private const int SecretBytes = 32;

    public Argument<EntityName> Entity { get; } = EntityArgument();

    public Option<string[]> Hosts { get; } = new("--host")
    {
        Description = "A name or address of its host, for who serves volumes over a network. Can be given again.",
        HelpName = "NAME",
    };

    public Option<bool> KeepOld { get; } = new("--keep-old") { Description = "The entity's earlier certificates go on counting." };

    public Option<bool> Confirm { get; } = ConfirmOption();

    public static Argument<EntityName> EntityArgument() => new("entity")
    {
        Description = "mon.a, osd.3, client.backup.",
        CustomParser = static result =>
        {
            if (!EntityName.TryParse(result.Tokens[0].Value, out EntityName entity))
            {
                result.AddError($"'{result.Tokens[0].Value}' is no entity: expected mon.NAME, osd.NUMBER or client.NAME");
            }

            return entity;
        },
    };

    public static Option<bool> ConfirmOption() =>
        OsdMarkCommands.Confirm("A monitor, or an OSD that is up, drops out until it is started with a new certificate.");

    /// <summary>Generates a random token, and registers it with the monitors.</summary>
    /// <exception cref="CliException">They refuse.</exception>
    public async Task<Token> InviteAsync(Invocation cli, TimeSpan duration, CancellationToken cancellationToken)
    {
        CairnConfig config = cli.Config;
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        Claim claim = new()
        {
            Secret = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(SecretBytes)),
            Entity = cli.Get(Entity).ToString(),
            Hosts = { cli.Get(Hosts) ?? [] },
        };
        ByteString encoded = claim.ToByteString();
        AuthInvite invite = new()
        {
            Invitation = new Invitation
            {
                TokenHash = ByteString.CopyFrom(SHA256.HashData(encoded.Span)),
                Entity = claim.Entity,
                Hosts = { claim.Hosts },
                KeepsOld = cli.Get(KeepOld),
            },
            DurationMs = (ulong)duration.TotalMilliseconds,
            Confirm = cli.Get(Confirm),
        };
        CommandResult result = await cli.Monitors.ApplyAsync(new Change { AuthInvite = invite }, cancellationToken);
        return new Token
        {
            Claim = encoded,
            Epoch = result.Epoch,
            Fsid = ByteString.CopyFrom(config.Fsid.ToByteArray(bigEndian: true)),
            Monitors =
            {
                map.Monitors.Version > 0
                    ? map.Monitors.Members.Select(static m => m.Address)
                    : config.MonitorHosts.Select(static h => h.ToString()),
            },
            Authorities = { cli.Monitors.Identity.Authorities.Encode() },
            MsMode = config.GetText("ms_mode"),
        };
    }
}
