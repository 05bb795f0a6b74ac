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

/// <summary>`cairn auth token` and `auth join`: a new host gets its certificate for one line of text, and no key is copied.</summary>
internal static class TokenCommands
{
    private const string Prefix = "cairn1.";
    private const int FsidBytes = 16;

    public static Command Token()
    {
        CertificateOrder order = new();
        Option<TimeSpan> duration = Arguments.Duration("--for", "How long the token can be used. Default 1h.", "1h");
        return new Command("token", "Prints a token, for which 'cairn auth join' gets the entity's certificate on another host, once.")
        {
            order.Entity, duration, order.Hosts, order.KeepOld, order.Confirm,
        }.Runs(async (cli, ct) =>
        {
            await AuthCommands.WarnIfUnknownAsync(cli, cli.Get(order.Entity), ct);
            string text = Prefix + Base64Url.EncodeToString((await order.InviteAsync(cli, cli.Get(duration), ct)).ToByteArray());
            cli.Show(new TokenView(cli.Get(order.Entity).ToString(), text), output => output.WriteLine(text));
        });
    }

    public static Command Join()
    {
        Argument<string> text = new("token") { Description = "What 'cairn auth token' printed, or - to read it from standard input." };
        return new Command("join", "Makes a key here, and gets its certificate for a token. Writes the configuration if there is none.")
        {
            text,
        }.Runs(async (cli, ct) =>
        {
            Token token = Parse(cli.Get(text) == "-" ? await Console.In.ReadToEndAsync(ct) : cli.Get(text));
            Guid fsid = new(token.Fsid.Span, bigEndian: true);
            string path = Path.GetFullPath(cli.ConfPath ?? ConfigFiles.FromEnvironment ?? ConfigFiles.System);
            if (!File.Exists(path))
            {
                Directory.CreateDirectory(Path.GetDirectoryName(path)!);
                PemFiles.Replace(path, ConfigurationOf(token, fsid), isSecret: false);
            }

            CairnConfig config = KnownOptions.LoadConfig(path, EntityOf(token).ToString());
            if (config.Fsid != fsid)
            {
                throw new CliException(
                    ErrorCode.WrongCluster, $"{path} is of cluster {config.Fsid}, the token of {fsid}: name another file with --conf");
            }

            await RedeemAsync(token, config.TlsDirectory, cli.Time, ct);
            cli.Show(
                new AuthView(config.Entity.ToString(), config.TlsDirectory),
                output => output.WriteLine($"this host is {config.Entity} now: see {path} and {config.TlsDirectory}"));
        });
    }

    /// <summary>Uses a token, and writes the key, its certificate and ca.crt into the folder.</summary>
    public static async Task RedeemAsync(Token token, string folder, TimeProvider time, CancellationToken cancellationToken)
    {
        EntityName entity = EntityOf(token);
        Directory.CreateDirectory(folder);
        // The key is on disk before the token is used. So a folder that can't be written costs no token, and after a lost answer the
        // command can be run again: the monitors answer the same token for the same key.
        string pending = Path.Combine(folder, $"{entity}.pending");
        using ECDsa key = ClusterCa.NewKey();
        if (File.Exists(pending))
        {
            key.ImportFromPem(await File.ReadAllTextAsync(pending, cancellationToken));
        }
        else
        {
            PemFiles.Replace(pending, key.ExportPkcs8PrivateKeyPem(), isSecret: true);
        }

        (X509Certificate2 certificate, Authorities authorities) =
            await CertificateDesk.RedeemAsync(token, key, time, cancellationToken);
        PemFiles.WriteAuthorities(folder, authorities);
        PemFiles.WriteIdentity(folder, entity, key, certificate);
        File.Delete(pending);
    }

    private static Token Parse(string text)
    {
        try
        {
            ReadOnlySpan<char> trimmed = text.AsSpan().Trim();
            Token token = trimmed.StartsWith(Prefix, StringComparison.Ordinal)
                ? Messaging.Wire.Token.Parser.ParseFrom(Base64Url.DecodeFromChars(trimmed[Prefix.Length..]))
                : new Token();
            _ = Authorities.Of(0, token.Authorities);
            _ = EntityOf(token);
            return token is { Fsid.Length: FsidBytes, Monitors.Count: > 0, MsMode: "crc" or "secure" }
                && token.Monitors.All(static m => HostPort.TryParse(m, out _))
                ? token
                : throw new FormatException();
        }
        catch (Exception e) when (e is FormatException or InvalidProtocolBufferException or CryptographicException)
        {
            throw new CliException(ErrorCode.Usage, $"that is no token, or only a part of one: it is one word that begins with '{Prefix}'");
        }
    }

    private static EntityName EntityOf(Token token) => EntityName.Parse(Claim.Parser.ParseFrom(token.Claim).Entity);

    private static string ConfigurationOf(Token token, Guid fsid) => $"""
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
