using System.CommandLine;
using System.Text.Json;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Linux;
using Cairn.Messaging.ControlPlane;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Security;

namespace Cairn.Nbd.Commands;

/// <summary>The command line of <c>cairn-nbd</c>.</summary>
internal static class NbdCommandLine
{
    /// <summary>
    /// EX_CONFIG. After this exit code, systemd does not restart the service, which would repeat the instructions in
    /// its log ten times per second.
    /// </summary>
    private const int NoRestartExitCode = 78;

    /// <summary>The server normally stops sooner. If it does not, the caller should not have to wait forever.</summary>
    public static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(18);

    private static readonly Argument<string[]> Volumes = new("volumes")
    {
        Description = "Volumes to export, as POOL/NAME or POOL/NAME:shared. Default: all volumes in all pools.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    private static readonly Option<string> Conf = new("--conf", "-c")
    {
        Description = "Configuration file.",
        DefaultValueFactory = static _ => "/etc/cairn/cairn.conf",
    };

    private static readonly Option<string> Id = new("--id")
    {
        Description =
            $"Authenticate with the certificate of client.ID. '{HostIdentity.Placeholder}' selects client.HOSTNAME.",
        DefaultValueFactory = static _ => "admin",
    };

    private static readonly Option<string[]> Sockets = new("--socket")
    {
        Description =
            "Listen on a Unix socket. Can be repeated. Default: /run/cairn.sock for root, "
            + "and $XDG_RUNTIME_DIR/cairn.sock or ~/.cairn.sock for other users.",
        HelpName = "PATH",
    };

    private static readonly Option<string[]> Addresses = new("--listen")
    {
        Description = "Listen on a TCP address, such as 10.0.0.1:10809. Clients must use TLS. Can be repeated.",
        HelpName = "ADDRESS:PORT",
    };

    private static readonly Option<bool> ReadOnly = new("--read-only")
    {
        Description = "Export all volumes read-only.",
    };

    private static readonly Option<bool> Shared = new("--shared")
    {
        Description =
            "Allow other hosts to write to the volumes concurrently, as required by cluster file systems. "
            + "All hosts must use this option.",
    };

    private static readonly Option<bool> Attach = new("--attach")
    {
        Description =
            "Allow volumes to be attached to this host as block devices with 'cairn volume attach'. "
            + "Requires root privileges.",
    };

    private static readonly Option<bool> Tls = new("--tls") { Description = "Require TLS for local clients as well." };

    private static readonly Option<bool> AllowAllLocalUsers = new("--allow-all-local-users")
    {
        Description =
            "Accept plain TCP on loopback addresses. Every local user can then read and write all exported volumes.",
    };

    private static readonly Option<string[]> Set = new("--set")
    {
        Description = "Override a configuration option (NAME=VALUE).",
    };

    private static readonly Option<bool> Json = new("--json")
    {
        Description =
            "Print the listening addresses as JSON when the server is ready. Fatal errors are also printed as JSON.",
    };

    /// <summary>Defines the command line of cairn-nbd.</summary>
    /// <param name="driver">See <see cref="NbdOptions.Driver"/>.</param>
    public static RootCommand Build(INbdDriver? driver = null)
    {
        RootCommand root = new("Export Cairn volumes as block devices over the NBD protocol.")
        {
            Volumes,
            Conf,
            Id,
            Sockets,
            Addresses,
            Attach,
            ReadOnly,
            Shared,
            Tls,
            AllowAllLocalUsers,
            Set,
            Json,
        };
        root.SetAction((parsed, stopping) => RunAsync(parsed, driver, stopping));
        root.HelpName = "cairn-nbd";
        return root;
    }

    public static string FormatReady(IEnumerable<string> addresses) =>
        $"{{\"listening\":[{string.Join(',', addresses.Select(Quote))}]}}";

    /// <returns>The exit code of the process.</returns>
    private static async Task<int> RunAsync(ParseResult parsed, INbdDriver? driver, CancellationToken stopping)
    {
        try
        {
            NbdOptions options = CreateOptions(parsed, driver);
            await ServeCommand.RunAsync(options, stopping);
            return 0;
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            return 0;
        }
        catch (Exception e) when (IsExpectedError(e))
        {
            string message = FormatError(parsed, e);
            await parsed.InvocationConfiguration.Error.WriteLineAsync(message);
            return e is ConfigException { Code: ErrorCode.CertificateInvalid } ? NoRestartExitCode : 1;
        }
    }

    /// <summary>Converts the parsed command line into the server's options.</summary>
    private static NbdOptions CreateOptions(ParseResult parsed, INbdDriver? driver)
    {
        string? id = parsed.GetValue(Id);
        if (id == HostIdentity.Placeholder)
        {
            id = SelectHostIdentity(parsed);
        }

        Action<IEnumerable<string>>? onReady = null;
        if (parsed.GetValue(Json))
        {
            onReady = listening => parsed.InvocationConfiguration.Output.WriteLine(FormatReady(listening));
        }

        string[] volumes = parsed.GetValue(Volumes) ?? [];
        string[] sockets = parsed.GetValue(Sockets) ?? [];
        string[] addresses = parsed.GetValue(Addresses) ?? [];
        return new NbdOptions
        {
            Config = LoadConfig(parsed, id),
            Volumes = [.. volumes.Select(ParseVolume)],
            Sockets = [.. sockets.Select(KernelPath.ResolveParents)],
            Addresses = [.. addresses.Select(HostPort.Parse)],
            AllowsAttach = parsed.GetValue(Attach),
            Driver = driver ?? new KernelNbdDriver(),
            IsReadOnly = parsed.GetValue(ReadOnly),
            IsShared = parsed.GetValue(Shared),
            Tls = new TlsPolicy(parsed.GetValue(Tls), parsed.GetValue(AllowAllLocalUsers)),
            OnReady = onReady,
        };
    }

    /// <summary>Whether an exception is reported as a message, without a stack trace.</summary>
    private static bool IsExpectedError(Exception e) =>
        e
            is ConfigException
                or IdentityException
                or MonitorException
                or IOException
                or FormatException
                or UnauthorizedAccessException;

    private static string FormatError(ParseResult parsed, Exception error)
    {
        ErrorCode code = CairnException.GetErrorCode(error);
        if (parsed.GetValue(Json))
        {
            return $"{{\"code\":{Quote(code.GetName())},\"message\":{Quote(error.Message)}}}";
        }

        return code.Format($"cairn-nbd: {error.Message}");
    }

    private static string Quote(string text) => $"\"{JsonEncodedText.Encode(text)}\"";

    private static CairnConfig LoadConfig(ParseResult parsed, string? id)
    {
        string[] overrides = parsed.GetValue(Set) ?? [];
        return KnownOptions.LoadConfig(parsed.GetValue(Conf), $"client.{id}", NbdOptions.ParseOverrides(overrides));
    }

    private static string SelectHostIdentity(ParseResult parsed) =>
        HostIdentity.Select(Environment.MachineName, id => HasKey(parsed, id));

    private static bool HasKey(ParseResult parsed, string id)
    {
        string directory = LoadConfig(parsed, id).TlsDirectory;
        return File.Exists(Path.Combine(directory, $"client.{id}.key"));
    }

    private static ExportName ParseVolume(string text) =>
        ExportName.Parse(text)
        ?? throw new FormatException($"invalid volume name '{text}': expected POOL/NAME or POOL/NAME:shared");
}
