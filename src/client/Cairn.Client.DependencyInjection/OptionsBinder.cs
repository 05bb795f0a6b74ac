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
        string? entity = section[nameof(CairnClientOptions.Entity)];
        if (entity is null)
        {
            IConfigurationSection entityKey = section.GetSection(nameof(CairnClientOptions.Entity));
            throw CreateError(entityKey, "is missing; specify the client's name, such as client.web");
        }

        CairnClientOptions options = new() { Entity = entity };
        foreach (IConfigurationSection key in section.GetChildren())
        {
            options = WithKey(options, key);
        }

        bool specifiesCluster = options.ConfigFile is not null || options.Monitors is not null;
        if (specifiesCluster)
        {
            return options;
        }

        string? discoveredFile = CairnClientOptions.Discover(entity).ConfigFile;
        return options with { ConfigFile = discoveredFile };
    }

    /// <summary>Returns the options with the value of one configuration key applied.</summary>
    private static CairnClientOptions WithKey(CairnClientOptions options, IConfigurationSection key) =>
        key.Key.ToUpperInvariant() switch
        {
            "ENTITY" => options,
            "CONFIGFILE" => options with { ConfigFile = GetText(key) },
            "TLSDIRECTORY" => options with { TlsDirectory = GetText(key) },
            "MONITORS" => options with { Monitors = GetList(key) },
            "FSID" => options with { Fsid = GetUuid(key) },
            "OPERATIONTIMEOUT" => options with { OperationTimeout = GetTime(key) },
            "CONNECTTIMEOUT" => options with { ConnectTimeout = GetTime(key) },
            "SETTINGS" when string.IsNullOrEmpty(key.Value) => options with { Settings = GetSettings(key) },
            _ => throw CreateError(key, "is not an option of the Cairn client"),
        };

    private static string GetText(IConfigurationSection key) =>
        key.Value ?? throw CreateError(key, "must be a single value");

    /// <summary>Reads a list that is either one comma-separated value or an array.</summary>
    private static string[] GetList(IConfigurationSection key) =>
        key.Value?.Split(',') ?? [.. key.GetChildren().Select(GetText)];

    private static Dictionary<string, string> GetSettings(IConfigurationSection key) =>
        key.GetChildren().ToDictionary(static setting => setting.Key.ToLowerInvariant(), GetText);

    private static Guid GetUuid(IConfigurationSection key)
    {
        if (!Guid.TryParse(key.Value, out Guid uuid))
        {
            throw CreateError(key, "is not a UUID");
        }

        return uuid;
    }

    private static TimeSpan GetTime(IConfigurationSection key)
    {
        string text = GetText(key);

        // Hours, minutes and seconds are all required, because TimeSpan would parse a bare number as days.
        bool hasAllFields = text.AsSpan().Count(':') == 2;
        if (!hasAllFields || !TimeSpan.TryParse(text, CultureInfo.InvariantCulture, out TimeSpan time))
        {
            throw CreateError(key, "is not a time such as 00:00:30");
        }

        return time;
    }

    private static CairnException CreateError(IConfigurationSection key, string problem) =>
        new(CairnStatus.Misconfigured, $"the configuration key '{key.Path}' {problem}");
}
