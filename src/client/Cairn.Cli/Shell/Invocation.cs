using System.CommandLine;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Cli.Cluster;
using Cairn.Client;
using Cairn.Configuration;

namespace Cairn.Cli.Shell;

/// <summary>A single run of a command: its arguments, its cluster and its output streams.</summary>
internal sealed class Invocation(ParseResult parsed) : IAsyncDisposable
{
    // Object names may contain any character. They are not escaped, because the output is read by people and is not embedded in web pages.
    private static readonly CliJsonContext Json = new(
        new JsonSerializerOptions(CliJsonContext.Default.Options) { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping });

    private CairnConfig? _config;
    private MonitorConnection? _monitors;
    private QuorumWaitReporter? _quorum;

    public TextWriter Output { get; } = parsed.InvocationConfiguration.Output;

    public TextWriter Error { get; } = parsed.InvocationConfiguration.Error;

    public TimeProvider Time { get; } = TimeProvider.System;

    public bool IsJson { get; } = parsed.GetValue(GlobalOptions.Format) == OutputFormat.Json;

    /// <summary>The configuration for the selected client and cluster.</summary>
    public CairnConfig Config => _config ??= ClusterDiscovery.LoadConfig(
        ConfPath,
        $"client.{parsed.GetValue(GlobalOptions.Id)}",
        SettingParser.Parse(parsed.GetValue(GlobalOptions.Set) ?? []));

    /// <summary>The file given with --conf, if any.</summary>
    public string? ConfPath => parsed.GetValue(GlobalOptions.Conf);

    /// <summary>The arguments that make another command use the same cluster and client.</summary>
    public string[] ClusterArguments =>
    [
        .. Config.Path is { } path ? (string[])["--conf", path] : [],
        "--id", parsed.GetValue(GlobalOptions.Id)!,
        .. (parsed.GetValue(GlobalOptions.Set) ?? []).SelectMany(static setting => (string[])["--option", setting]),
    ];

    public CairnClientOptions ClientOptions => new(Config) { Time = Time };

    public MonitorConnection Monitors => _monitors ??= new MonitorConnection(Config, Time, Quorum);

    /// <summary>Reports which monitors the command is waiting for.</summary>
    public QuorumWaitReporter Quorum => _quorum ??= new QuorumWaitReporter(Config, Error, Time);

    public T Get<T>(Argument<T> argument) => parsed.GetValue(argument)!;

    public T? Get<T>(Option<T> option) => parsed.GetValue(option);

    public bool IsSpecified(Option option) => parsed.GetResult(option) is { Implicit: false };

    /// <summary>Prints a result as JSON if that format was requested, and otherwise with <paramref name="writePlain"/>.</summary>
    public void Show<T>(T result, Action<TextWriter> writePlain)
    {
        if (IsJson)
        {
            ShowJson(result);
        }
        else
        {
            writePlain(Output);
        }
    }

    /// <summary>Applies a change and prints the cluster's response.</summary>
    public async Task ExecuteCommandAsync(Maps.Commands.Command command, CancellationToken cancellationToken)
    {
        Maps.Commands.CommandResult result = await Monitors.ExecuteCommandAsync(command, cancellationToken);
        Show(CommandResultView.From(result),
            output => output.WriteLine(result.Message.Length > 0 ? result.Message : $"applied in epoch {result.Epoch}"));
    }

    /// <summary>Prints a result as one line of JSON.</summary>
    public void ShowJson<T>(T result) => Output.WriteLine(ToJson(result));

    public static string ToJson<T>(T result) => JsonSerializer.Serialize(result, (JsonTypeInfo<T>)Json.GetTypeInfo(typeof(T))!);

    public ValueTask DisposeAsync() => _monitors?.DisposeAsync() ?? ValueTask.CompletedTask;
}
