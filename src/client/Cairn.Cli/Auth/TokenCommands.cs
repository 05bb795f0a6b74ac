using System.Buffers.Text;
using System.CommandLine;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth token` and `auth join`: a new host obtains its certificate with a one-line join token, so no key has to be copied.
/// </summary>
internal static class TokenCommands
{
    private const string Prefix = "cairn1.";
    private const int FsidBytes = 16;

    public static Command CreateTokenCommand()
    {
        CertificateRequestOptions request = new();
        Option<TimeSpan> duration = ArgumentFactory.CreateDurationOption("--ttl", "Lifetime of the token. Default: 1h.", "1h");
        return new Command(
            "token", "Create a single-use join token, which 'cairn auth join' exchanges for the entity's certificate on another host.")
        {
            request.Entity, duration, request.Hosts, request.KeepOld, request.Confirm,
        }.WithAction(async (cli, ct) =>
        {
            await AuthCommands.WarnIfUnknownAsync(cli, cli.Get(request.Entity), ct);
            string text = Prefix + Base64Url.EncodeToString((await request.CreateTokenAsync(cli, cli.Get(duration), ct)).ToByteArray());
            if (!cli.Get(request.KeepOld))
            {
                await cli.Error.WriteLineAsync(
                    $"cairn: redeeming this token will revoke all other certificates for {cli.Get(request.Entity)}; "
                    + "to keep them valid, create a token with --keep-old instead");
            }

            cli.Show(new TokenView(cli.Get(request.Entity).ToString(), text), output => output.WriteLine(text));
        });
    }

    public static Command CreateJoinCommand()
    {
        Argument<string> text = new("token") { Description = "Token printed by 'cairn auth token', or - to read it from standard input." };
        return new Command("join",
            "Generate a key on this host and obtain its certificate with a join token. Also writes a configuration file if none exists.")
        {
            text,
        }.WithAction(async (cli, ct) =>
        {
            Token token = ParseToken(cli.Get(text) == "-" ? await Console.In.ReadToEndAsync(ct) : cli.Get(text));
            Guid fsid = new(token.Fsid.Span, bigEndian: true);
            string path = Path.GetFullPath(cli.ConfPath ?? ConfigFileLocator.EnvironmentPath ?? ConfigFileLocator.SystemPath);
            if (!File.Exists(path))
            {
                Directory.CreateDirectory(Path.GetDirectoryName(path)!);
                PemFile.Replace(path, FormatConfigFile(token, fsid), isSecret: false);
            }

            CairnConfig config = KnownOptions.LoadConfig(path, GetEntity(token).ToString());
            if (config.Fsid != fsid)
            {
                throw new CliException(
                    ErrorCode.WrongCluster,
                    $"{path} belongs to cluster {config.Fsid}, but the token is for cluster {fsid}; use --conf to specify another file");
            }

            await RedeemAsync(token, config.TlsDirectory, cli.Time, ct);
            cli.Show(
                new AuthView(config.Entity.ToString(), config.TlsDirectory),
                output => output.WriteLine(
                    $"joined the cluster as {config.Entity}; the configuration is in {path} and the certificate in {config.TlsDirectory}"));
        });
    }

    /// <summary>Redeems a token, and writes the key, its certificate and ca.crt to the directory.</summary>
    public static async Task RedeemAsync(Token token, string directory, TimeProvider time, CancellationToken cancellationToken)
    {
        EntityName entity = GetEntity(token);
        Directory.CreateDirectory(directory);
        // Write the key before redeeming the token. That way an unwritable directory does not use up the token, and the command can be
        // repeated after a lost response: the monitors accept the same token again for the same key.
        string pending = Path.Combine(directory, $"{entity}.pending");
        using ECDsa key = ClusterCa.GenerateKey();
        if (File.Exists(pending))
        {
            key.ImportFromPem(await File.ReadAllTextAsync(pending, cancellationToken));
        }
        else
        {
            PemFile.Replace(pending, key.ExportPkcs8PrivateKeyPem(), isSecret: true);
        }

        (X509Certificate2 certificate, TrustedCas trustedCas) =
            await CertificateClient.RedeemJoinTokenAsync(token, key, time, cancellationToken);
        PemFile.WriteTrustedCas(directory, trustedCas);
        PemFile.WriteIdentity(directory, entity, key, certificate);
        File.Delete(pending);
    }

    private static Token ParseToken(string text)
    {
        try
        {
            ReadOnlySpan<char> trimmed = text.AsSpan().Trim();
            Token token = trimmed.StartsWith(Prefix, StringComparison.Ordinal)
                ? Messaging.Wire.Token.Parser.ParseFrom(Base64Url.DecodeFromChars(trimmed[Prefix.Length..]))
                : new Token();
            _ = TrustedCas.From(0, token.TrustedCas);
            _ = GetEntity(token);
            return token is { Fsid.Length: FsidBytes, Monitors.Count: > 0, MsMode: "crc" or "secure" }
                && token.Monitors.All(static m => HostPort.TryParse(m, out _))
                ? token
                : throw new FormatException();
        }
        catch (Exception e) when (e is FormatException or InvalidProtocolBufferException or CryptographicException)
        {
            throw new CliException(
                ErrorCode.Usage, $"invalid or incomplete token: expected a string without spaces that starts with '{Prefix}'");
        }
    }

    private static EntityName GetEntity(Token token) => EntityName.Parse(Claim.Parser.ParseFrom(token.Claim).Entity);

    private static string FormatConfigFile(Token token, Guid fsid) => $"""
        [global]
        fsid = {fsid}
        mon_host = {string.Join(',', token.Monitors)}
        ms_mode = {token.MsMode}

        [mon]
        mon_data = /var/lib/cairn/mon/$name

        [osd]
        osd_data = /var/lib/cairn/osd/$name

        """;
}

internal sealed record TokenView(string Entity, string Token);
