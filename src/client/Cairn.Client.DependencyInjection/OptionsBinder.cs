using System.Globalization;
using Microsoft.Extensions.Configuration;

namespace Cairn.Client.DependencyInjection;

/// <summary>
/// Reads options from a configuration section. The framework's binder needs reflection or mutable properties, and
/// cannot read a list from one environment variable.
/// </summary>
internal static class OptionsBinder
{
    public static CairnClientOptions Bind(IConfiguration section)
    {
        string entity = section[nameof(CairnClientOptions.Entity)]
            ?? throw CreateError(
                section.GetSection(nameof(CairnClientOptions.Entity)),
                "is missing; specify the client's name, such as client.web"
            );
        CairnClientOptions options = new() { Entity = entity };
        foreach (IConfigurationSection key in section.GetChildren())
        {
            options = key.Key.ToUpperInvariant() switch
            {
                "ENTITY" => options,
                "CONFIGFILE" => options with { ConfigFile = GetText(key) },
                "TLSDIRECTORY" => options with { TlsDirectory = GetText(key) },
                "MONITORS" => options with
                {
                    Monitors = key.Value?.Split(',') ?? [.. key.GetChildren().Select(GetText)],
                },
                "FSID" => options with
                {
                    Fsid = Guid.TryParse(key.Value, out Guid fsid) ? fsid : throw CreateError(key, "is not a UUID"),
                },
                "OPERATIONTIMEOUT" => options with { OperationTimeout = GetTime(key) },
                "CONNECTTIMEOUT" => options with { ConnectTimeout = GetTime(key) },
                "SETTINGS" when string.IsNullOrEmpty(key.Value) => options with
                {
                    Settings = key.GetChildren().ToDictionary(static s => s.Key.ToLowerInvariant(), GetText),
                },
                _ => throw CreateError(key, "is not an option of the Cairn client"),
            };
        }

        return options is { ConfigFile: null, Monitors: null }
            ? options with
            {
                ConfigFile = CairnClientOptions.Discover(entity).ConfigFile,
            }
            : options;
    }

    private static string GetText(IConfigurationSection key) =>
        key.Value ?? throw CreateError(key, "must be a single value");

    /// <summary>A bare number would mean days.</summary>
    private static TimeSpan GetTime(IConfigurationSection key) =>
        GetText(key).AsSpan().Count(':') == 2
        && TimeSpan.TryParse(key.Value, CultureInfo.InvariantCulture, out TimeSpan time)
            ? time
            : throw CreateError(key, "is not a time such as 00:00:30");

    private static CairnException CreateError(IConfigurationSection key, string problem) =>
        new(CairnStatus.Misconfigured, $"the configuration key '{key.Path}' {problem}");
}
