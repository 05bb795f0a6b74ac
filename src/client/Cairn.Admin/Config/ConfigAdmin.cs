using Cairn.Admin.Connection;
using Cairn.Admin.Monitors;
using Cairn.Admin.Osds;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Admin.Config;

/// <summary>Manages the options stored by the monitors, which override those in configuration files.</summary>
public sealed class ConfigAdmin
{
    private readonly MonitorConnection _monitors;

    internal ConfigAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Describes the options that this release knows.</summary>
    /// <param name="filter">Text that an option's name must contain.</param>
    /// <exception cref="AdminException">No option matches.</exception>
    public static IReadOnlyList<OptionDescription> Describe(string filter = "") =>
        Filter(
            KnownOptions.All.Select(static o => new OptionDescription(
                o.Name,
                $"{o.Kind}".ToLowerInvariant(),
                o.Default,
                o.Choices.Count > 0 ? string.Join(", ", o.Choices) : OptionValueParser.FormatRange(o),
                o.Doc,
                o.RequiresRestart
            )),
            static o => o.Name,
            filter
        );

    /// <summary>Sets an option. Running daemons apply it within seconds, unless it requires a restart.</summary>
    /// <param name="section">"global", "mon", "osd", or one daemon such as "osd.3".</param>
    public async Task<CommandOutcome> SetAsync(
        string section,
        string name,
        string value,
        CancellationToken cancellationToken = default
    )
    {
        CommandOutcome outcome = await _monitors.ApplyAsync(
            new()
            {
                ConfigSet = new()
                {
                    Section = section,
                    Name = name,
                    Value = value,
                },
            },
            cancellationToken
        );
        if (KnownOptions.Find(name) is { RequiresRestart: true } option)
        {
            _monitors.Notify($"{option.Name} takes effect when the daemons are restarted");
        }

        return outcome;
    }

    /// <summary>Removes an option, so that the value from the configuration file or the default applies.</summary>
    public Task<CommandOutcome> RemoveAsync(
        string section,
        string name,
        CancellationToken cancellationToken = default
    ) =>
        _monitors.ApplyAsync(
            new()
            {
                ConfigRemove = new() { Section = section, Name = name },
            },
            cancellationToken
        );

    /// <summary>Lists the central options.</summary>
    /// <param name="daemon">A daemon, to list only the options that apply to it, least specific first.</param>
    public async Task<IReadOnlyList<CentralOption>> ListAsync(
        string daemon = "",
        CancellationToken cancellationToken = default
    ) =>
        [
            .. (await _monitors.GetConfigAsync(daemon, cancellationToken)).Options.Select(o => new CentralOption(
                o.Section,
                o.Name,
                o.Value
            )),
        ];

    /// <summary>Queries a running daemon for its effective options.</summary>
    /// <param name="filter">Text that an option's name must contain. If there is any, defaults are included.</param>
    /// <param name="includeDefaults">Whether to include options that have their default value.</param>
    public async Task<IReadOnlyList<EffectiveOption>> GetEffectiveAsync(
        string daemon,
        string filter = "",
        bool includeDefaults = false,
        CancellationToken cancellationToken = default
    )
    {
        ShowConfigRequest request = new() { All = includeDefaults || filter.Length > 0 };
        ShowConfigReply reply = OsdManager.ParseId(daemon) is { } osd
            ? await _monitors.CallOsdAsync(
                await _monitors.GetMapAsync(cancellationToken),
                new(osd),
                (o, call) => o.ShowConfigAsync(request, call),
                cancellationToken
            )
            : await QueryMonitorAsync(daemon, request, cancellationToken);
        return Filter(
            reply.Options.Select(static o => new EffectiveOption(o.Name, o.Value, o.Origin, o.PendingValue)),
            o => o.Name,
            filter
        );
    }

    private static T[] Filter<T>(IEnumerable<T> options, Func<T, string> getName, string filter)
    {
        filter = OptionCatalog.NormalizeName(filter);
        T[] found = [.. options.Where(o => getName(o).Contains(filter, StringComparison.Ordinal))];
        return found.Length > 0 || filter.Length == 0
            ? found
            : throw new AdminException(ErrorCode.OptionUnknown, $"no option matches '{filter}'");
    }

    private async Task<ShowConfigReply> QueryMonitorAsync(
        string daemon,
        ShowConfigRequest request,
        CancellationToken cancellationToken
    )
    {
        string address = (await _monitors.GetMonStatAsync(cancellationToken))
            .Monitors.FirstOrDefault(m => m.Name == MonitorAdmin.ParseName(daemon))
            ?.Address
            ?? throw new AdminException(
                ErrorCode.InvalidArgument,
                $"unknown daemon '{daemon}': expected the name of an OSD or monitor in this cluster, such as osd.3 or mon.a"
            );
        using GrpcChannel channel = GrpcChannelFactory.Create(
            HostPort.Parse(address),
            _monitors.Identity,
            EntityType.Monitor
        );
        try
        {
            return await new MonitorService.MonitorServiceClient(channel.ForUser(_monitors.User)).ShowConfigAsync(
                request,
                deadline: _monitors.Time.GetDeadline(TimeSpan.FromSeconds(10)),
                cancellationToken: cancellationToken
            );
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw new AdminException(ErrorCodeMapper.FromException(e), $"cannot query {daemon}: {e.Status.Detail}", e);
        }
    }
}

/// <summary>An option in the central configuration.</summary>
/// <param name="Who">The section.</param>
public sealed record CentralOption(string Who, string Name, string Value);

/// <summary>An option that a running daemon uses.</summary>
/// <param name="Origin">Where the value comes from.</param>
/// <param name="Next">The value after a restart, or empty if it is the same.</param>
public sealed record EffectiveOption(string Name, string Value, string Origin, string Next);

/// <summary>The definition of an option.</summary>
/// <param name="Default">The default value, or null if the option must be set wherever it is needed.</param>
/// <param name="Allowed">
/// The allowed values, such as "between 1 and 64". Empty if any value of the option's type is allowed.
/// </param>
public sealed record OptionDescription(
    string Name,
    string Kind,
    string? Default,
    string Allowed,
    string Description,
    bool RequiresRestart
);
