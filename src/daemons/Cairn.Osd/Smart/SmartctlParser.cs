using System.Globalization;
using System.Text.Json;

namespace Cairn.Osd.Smart;

/// <summary>Finds the signs of a failing disk in the output of <c>smartctl --json --all</c>, for ATA, SCSI and NVMe.</summary>
/// <remarks>
/// A disk's own verdict often comes only after it has lost data, so errors that it could not correct count too. Source:
/// Pinheiro et al., "Failure Trends in a Large Disk Drive Population".
/// </remarks>
internal static class SmartctlParser
{
    /// <summary>A large disk can replace a few sectors and work for years.</summary>
    private const long MinReplacedSectors = 100;

    private const long WornOutPercent = 100;

    /// <summary>The meanings of the bits in an NVMe disk's critical warning, from the lowest.</summary>
    private static readonly string[] NvmeCriticalWarnings =
    [
        "its spare capacity is low",
        "its temperature is out of range",
        "its reliability is degraded",
        "it is read-only",
        "its power-loss protection has failed",
    ];

    /// <returns>Null if the output has no SMART data, as for a virtual disk or one that is asleep.</returns>
    /// <exception cref="JsonException">The output is not JSON.</exception>
    public static SmartResult? Parse(string output, DateTimeOffset checkedAt)
    {
        using JsonDocument document = JsonDocument.Parse(output);
        JsonElement root = document.RootElement;
        JsonValueKind verdict = Find(root, "smart_status", "passed").ValueKind;

        List<string> warnings = [];
        if (verdict == JsonValueKind.False)
        {
            warnings.Add("it has failed its own health assessment");
        }

        AddAtaWarnings(root, warnings);
        AddScsiWarnings(root, warnings);
        AddNvmeWarnings(Find(root, "nvme_smart_health_information_log"), warnings);
        if (verdict != JsonValueKind.True && warnings.Count == 0)
        {
            return null;
        }

        // Since version 7.3, smartctl has a separate field for the model of a SCSI disk.
        string model = GetText(root, "model_name") ?? GetText(root, "scsi_model_name") ?? "";
        return new SmartResult(model, GetText(root, "serial_number") ?? "", [.. warnings], checkedAt);
    }

    private static void AddAtaWarnings(JsonElement root, List<string> warnings)
    {
        JsonElement table = Find(root, "ata_smart_attributes", "table");
        if (table.ValueKind != JsonValueKind.Array)
        {
            return;
        }

        foreach (JsonElement attribute in table.EnumerateArray())
        {
            string? name = GetText(attribute, "name");
            if (GetText(attribute, "when_failed") == "now")
            {
                warnings.Add($"the attribute {name} has reached its threshold");
            }

            // Vendors reuse the IDs for other purposes, and smartctl then gives the attribute another name.
            long count = GetRawCount(attribute);
            string? warning = name switch
            {
                "Reallocated_Sector_Ct" when count >= MinReplacedSectors => $"{count} sectors have been replaced",
                "Current_Pending_Sector" when count > 0 => $"{count} sector(s) cannot be read",
                "Offline_Uncorrectable" when count > 0 => $"{count} sector(s) have failed its own scan",
                "Reported_Uncorrect" when count > 0 => $"{count} error(s) could not be corrected",
                _ => null,
            };
            if (warning is not null)
            {
                warnings.Add(warning);
            }
        }
    }

    /// <summary>A raw value may pack several counters. Its text starts with the main one, as in "8 (0 2)".</summary>
    private static long GetRawCount(JsonElement attribute)
    {
        string text = GetText(attribute, "raw", "string") ?? "";
        string firstNumber = text.Split(' ', '/')[0];
        return long.TryParse(firstNumber, CultureInfo.InvariantCulture, out long count) ? count : 0;
    }

    private static void AddScsiWarnings(JsonElement root, List<string> warnings)
    {
        long defects = GetNumber(root, "scsi_grown_defect_list");
        if (defects >= MinReplacedSectors)
        {
            warnings.Add($"{defects} sectors have been replaced");
        }

        string[] operations = ["read", "write", "verify"];
        foreach (string operation in operations)
        {
            long errors = GetNumber(root, "scsi_error_counter_log", operation, "total_uncorrected_errors");
            if (errors > 0)
            {
                warnings.Add($"{errors} {operation} error(s) could not be corrected");
            }
        }

        AddWearWarning(GetNumber(root, "scsi_percentage_used_endurance_indicator"), warnings);
    }

    private static void AddNvmeWarnings(JsonElement log, List<string> warnings)
    {
        long bits = GetNumber(log, "critical_warning");
        warnings.AddRange(NvmeCriticalWarnings.Where((_, bit) => (bits & (1L << bit)) != 0));

        long errors = GetNumber(log, "media_errors");
        if (errors > 0)
        {
            warnings.Add($"{errors} error(s) could not be corrected");
        }

        AddWearWarning(GetNumber(log, "percentage_used"), warnings);
    }

    private static void AddWearWarning(long usedPercent, List<string> warnings)
    {
        if (usedPercent >= WornOutPercent)
        {
            warnings.Add($"{usedPercent}% of its rated endurance has been used");
        }
    }

    /// <summary>Returns 0 for a missing counter, and the largest number for one that has more than 63 bits.</summary>
    private static long GetNumber(JsonElement parent, params ReadOnlySpan<string> path)
    {
        JsonElement element = Find(parent, path);
        if (element.ValueKind != JsonValueKind.Number)
        {
            return 0;
        }

        return element.TryGetInt64(out long number) ? number : long.MaxValue;
    }

    private static string? GetText(JsonElement parent, params ReadOnlySpan<string> path)
    {
        JsonElement element = Find(parent, path);
        return element.ValueKind == JsonValueKind.String ? element.GetString() : null;
    }

    /// <summary>Follows nested properties. The result is an undefined element if one is missing.</summary>
    private static JsonElement Find(JsonElement parent, params ReadOnlySpan<string> path)
    {
        JsonElement element = parent;
        foreach (string name in path)
        {
            if (element.ValueKind != JsonValueKind.Object || !element.TryGetProperty(name, out JsonElement child))
            {
                return default;
            }

            element = child;
        }

        return element;
    }
}
