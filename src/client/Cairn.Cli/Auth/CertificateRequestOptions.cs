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
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Cli.Auth;

/// <summary>The options of `auth issue` and `auth token` that describe the requested certificate.</summary>
internal sealed class CertificateRequestOptions
{
    private const int SecretBytes = 32;

    public Argument<EntityName> Entity { get; } = CreateEntityArgument();

    public Option<string[]> Hosts { get; } = new("--host")
    {
        Description =
            "Host name or address to include in the certificate, for an NBD server that uses TLS. Can be repeated.",
        HelpName = "NAME",
    };

    public Option<bool> KeepOld { get; } = new("--keep-old") { Description = "Do not revoke the entity's existing certificates." };

    public Option<bool> Confirm { get; } = CreateConfirmOption();

    public static Argument<EntityName> CreateEntityArgument() => new("entity")
    {
        Description = "Entity name, for example mon.a, osd.3 or client.backup.",
        CustomParser = static result =>
        {
            if (!EntityName.TryParse(result.Tokens[0].Value, out EntityName entity))
            {
                result.AddError($"invalid entity name '{result.Tokens[0].Value}': expected mon.NAME, osd.NUMBER or client.NAME");
            }

            return entity;
        },
    };

    public static Option<bool> CreateConfirmOption() =>
        OsdMarkCommands.CreateConfirmOption(
            "Proceed even if revoking the existing certificates locks out a monitor, a running OSD, a client that has volumes open, "
            + "or this client.");

    /// <summary>Generates a random join token and registers it with the monitors.</summary>
    /// <exception cref="CliException">The monitors rejected the request.</exception>
    public async Task<Token> CreateTokenAsync(Invocation cli, TimeSpan duration, CancellationToken cancellationToken)
    {
        CairnConfig config = cli.Config;
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        Claim claim = new()
        {
            Secret = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(SecretBytes)),
            Entity = cli.Get(Entity).ToString(),
            Hosts = { cli.Get(Hosts) ?? [] },
        };
        ByteString encoded = claim.ToByteString();
        AuthCreateToken createToken = new()
        {
            Token = new JoinTokenEntry
            {
                TokenHash = ByteString.CopyFrom(SHA256.HashData(encoded.Span)),
                Entity = claim.Entity,
                Hosts = { claim.Hosts },
                KeepExisting = cli.Get(KeepOld),
            },
            DurationMs = (ulong)duration.TotalMilliseconds,
            Confirm = cli.Get(Confirm),
        };
        CommandResult result = await cli.Monitors.ExecuteCommandAsync(new Change { AuthCreateToken = createToken }, cancellationToken);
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
            TrustedCas = { cli.Monitors.Identity.TrustedCas.Encode() },
            MsMode = config.GetText("ms_mode"),
        };
    }
}
