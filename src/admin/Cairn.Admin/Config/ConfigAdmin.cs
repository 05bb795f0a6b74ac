using Cairn.Admin.Connection;
using Cairn.Admin.Monitors;
using Cairn.Admin.Osds;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Admin.Config;

/// <summary>Manages the options stored by the monitors, which override those in configuration files.</summary>
public sealed class ConfigAdmin
{
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(10);

    private readonly MonitorConnection _monitors;

    internal ConfigAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Describes the options that this release knows.</summary>
    /// <param name="filter">Text that an option's name must contain.</param>
    /// <exception cref="AdminException">No option matches.</exception>
    public static IReadOnlyList<OptionDescription> Describe(string filter = "") =>
        Filter(KnownOptions.All.Select(ToDescription), static o => o.Name, filter);

    /// <summary>Sets an option. Running daemons apply it within seconds, unless it requires a restart.</summary>
    /// <param name="section">"global", "mon", "osd", or one daemon such as "osd.3".</param>
    public async Task<CommandOutcome> SetAsync(
        string section,
        string name,
        string value,
        CancellationToken cancellationToken = default
    )
    {
        ConfigSet change = new()
        {
            Section = section,
            Name = name,
            Value = value,
        };
        CommandOutcome outcome = await _monitors.ApplyAsync(new() { ConfigSet = change }, cancellationToken);

        if (KnownOptions.Find(name) is { RequiresRestart: true } option)
        {
            _monitors.Notify($"{option.Name} takes effect when the daemons are restarted");
        }

        return outcome;
    }

    /// <summary>Removes an option, so that the value from the configuration file or the default applies.</summary>
    public Task<CommandOutcome> RemoveAsync(string section, string name, CancellationToken cancellationToken = default)
    {
        ConfigRemove change = new() { Section = section, Name = name };
        return _monitors.ApplyAsync(new() { ConfigRemove = change }, cancellationToken);
    }

    /// <summary>Lists the central options.</summary>
    /// <param name="daemon">A daemon, to list only the options that apply to it, least specific first.</param>
    public async Task<IReadOnlyList<CentralOption>> ListAsync(
        string daemon = "",
        CancellationToken cancellationToken = default
    )
    {
        GetConfigReply reply = await _monitors.GetConfigAsync(daemon, cancellationToken);
        return [.. reply.Options.Select(static o => new CentralOption(o.Section, o.Name, o.Value))];
    }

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

        // Any name that is not that of an OSD is taken for a monitor.
        int? osd = OsdManager.ParseId(daemon);
        ShowConfigReply reply;
        if (osd is null)
        {
            reply = await QueryMonitorAsync(daemon, request, cancellationToken);
        }
        else
        {
            reply = await QueryOsdAsync(new OsdId(osd.Value), request, cancellationToken);
        }

        IEnumerable<EffectiveOption> options = reply.Options.Select(ToEffectiveOption);
        return Filter(options, static o => o.Name, filter);
    }

    private static OptionDescription ToDescription(ConfigOption option)
    {
        string kind = $"{option.Kind}".ToLowerInvariant();
        string allowed =
            option.Choices.Count > 0 ? string.Join(", ", option.Choices) : OptionValueParser.FormatRange(option);
        return new OptionDescription(option.Name, kind, option.Default, allowed, option.Doc, option.RequiresRestart);
    }

    private static EffectiveOption ToEffectiveOption(ShowConfigReply.Types.Option option) =>
        new(option.Name, option.Value, option.Origin, option.PendingValue);

    /// <summary>Selects the options whose name contains the filter.</summary>
    /// <exception cref="AdminException">The filter is not empty, and no option matches it.</exception>
    private static T[] Filter<T>(IEnumerable<T> options, Func<T, string> getName, string filter)
    {
        filter = OptionCatalog.NormalizeName(filter);
        T[] found = [.. options.Where(o => getName(o).Contains(filter, StringComparison.Ordinal))];
        if (found.Length == 0 && filter.Length > 0)
        {
            throw new AdminException(ErrorCode.OptionUnknown, $"no option matches '{filter}'");
        }

        return found;
    }

    private async Task<ShowConfigReply> QueryOsdAsync(
        OsdId osd,
        ShowConfigRequest request,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        return await _monitors.CallOsdAsync(map, osd, (o, call) => o.ShowConfigAsync(request, call), cancellationToken);
    }

    /// <summary>
    /// Asks one particular monitor for its effective options, over a connection to that monitor alone.
    /// </summary>
    private async Task<ShowConfigReply> QueryMonitorAsync(
        string daemon,
        ShowConfigRequest request,
        CancellationToken cancellationToken
    )
    {
        MonStatReply quorum = await _monitors.GetMonStatAsync(cancellationToken);
        string name = MonitorAdmin.ParseName(daemon);
        string? address = quorum.Monitors.FirstOrDefault(m => m.Name == name)?.Address;
        if (address is null)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"unknown daemon '{daemon}': expected the name of an OSD or monitor in this cluster, "
                    + "such as osd.3 or mon.a"
            );
        }

        using GrpcChannel channel = GrpcChannelFactory.Create(
            HostPort.Parse(address),
            _monitors.Identity,
            EntityType.Monitor
        );
        try
        {
            MonitorService.MonitorServiceClient monitor = new(channel.ForUser(_monitors.User));
            return await monitor.ShowConfigAsync(
                request,
                deadline: _monitors.Time.GetDeadline(QueryTimeout),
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
