using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Linux;

namespace Cairn.Cli.Shell;

/// <summary>A single run of a command: its arguments, its cluster and its output streams.</summary>
internal sealed class Invocation(ParseResult parsed, CancellationToken cancellationToken) : IAsyncDisposable
{
    // Object names may contain any character. They are not escaped, because the output is read by people and is not
    // embedded in web pages.
    private static readonly CliJsonContext Json = new(
        new JsonSerializerOptions(CliJsonContext.Default.Options)
        {
            Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        }
    );

    private CairnAdmin? _admin;
    private CairnAdmin? _userAdmin;

    public static JsonSerializerOptions IndentedJson { get; } = new(Json.Options) { WriteIndented = true };

    public ParseResult Parsed => parsed;

    /// <summary>Canceled when the user interrupts the command.</summary>
    public CancellationToken Token => cancellationToken;

    public TextWriter Output { get; } = parsed.InvocationConfiguration.Output;

    public TextWriter Error { get; } = parsed.InvocationConfiguration.Error;

    public TimeProvider Time { get; } = TimeProvider.System;

    public bool IsJson { get; } = parsed.GetValue(GlobalOptions.Format) == OutputFormat.Json;

    /// <summary>Whether the command exits with a failure although it has printed a result.</summary>
    public bool HasFailed { get; set; }

    /// <summary>The exit status of a program that the command has run.</summary>
    public int ExitStatus { get; set; } = ExitCode.Success;

    /// <summary>The file given with --conf, if any.</summary>
    public string? ConfOption =>
        parsed.GetValue(GlobalOptions.Conf) is { } path ? KernelPath.ResolveParents(path) : null;

    public string ConfigFile => ConfOption ?? ClusterDiscovery.FindConfigFile();

    public string ClientId =>
        parsed.GetValue(GlobalOptions.Id)
        ?? (
            Environment.GetEnvironmentVariable("CAIRN_ID") is { Length: > 0 } id
                ? id
                : ClusterDiscovery.FindClientId(ConfigFile)
        );

    public string[] Settings => parsed.GetValue(GlobalOptions.Set) ?? [];

    public string? User => parsed.GetValue(GlobalOptions.As);

    public CairnAdmin Admin => User is null ? OwnAdmin : _userAdmin ??= OwnAdmin.ActAs(User);

    private CairnAdmin OwnAdmin =>
        (parsed.InvocationConfiguration as Configuration)?.Admin ?? (_admin ??= CreateAdmin(Notify));

    public CairnAdmin CreateAdmin(Action<string>? notify) =>
        new(
            new CairnClientOptions
            {
                Entity = $"client.{ClientId}",
                ConfigFile = ConfigFile,
                Settings = ParseSettings(Settings).Reverse().DistinctBy(static s => s.Key).ToDictionary(),
            },
            notify
        );

    public static string ToJson<T>(T result) =>
        JsonSerializer.Serialize(result, (JsonTypeInfo<T>)Json.GetTypeInfo(typeof(T))!);

    /// <summary>Returns the name that an enum value has in JSON.</summary>
    public static string GetName<T>(T value)
        where T : struct, Enum => ToJson(value).Trim('"');

    public bool IsSpecified(Parameter parameter) => parsed.GetResult(parameter.Symbols[0]) is { Tokens.Count: > 0 };

    public void Notify(string message) => Error.WriteLine($"cairn: {message}");

    /// <summary>
    /// Prints a result as one line of JSON if that format was requested, and otherwise as lines of text.
    /// </summary>
    /// <returns>A completed task, for commands that do nothing else.</returns>
    public Task Show<T>(T result, Func<T, IEnumerable<string>> format)
    {
        foreach (string line in IsJson ? [ToJson(result)] : format(result))
        {
            Output.WriteLine(line);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc cref="Show"/>
    public async Task ShowAsync<T>(Task<T> result, Func<T, IEnumerable<string>> format) =>
        await Show(await result, format);

    /// <summary>Prints the cluster's response to a change.</summary>
    public Task ShowAsync(Task<CommandOutcome> change) =>
        ShowAsync(change, static outcome =>
            [outcome.Message.Length > 0 ? outcome.Message : $"applied in epoch {outcome.Epoch}"]
        );

    public async ValueTask DisposeAsync()
    {
        await (_userAdmin?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (_admin?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    /// <summary>Lets commands share a connection.</summary>
    public sealed class Configuration(CairnAdmin? admin) : InvocationConfiguration
    {
        public CairnAdmin? Admin => admin;
    }
}
