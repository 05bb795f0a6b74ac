using System.Text.Json;
using System.Text.Json.Serialization;
using Cairn.Security;

namespace Cairn.Osd.Smart;

/// <summary>
/// The file in which cairn-smart.service leaves the latest result for each disk, by <see cref="PhysicalDisk.Id"/>. The
/// OSDs lack the privileges to query their disks.
/// </summary>
internal static class SmartSummaryFile
{
    public const string DefaultPath = "/var/lib/cairn-smart/summary.json";

    /// <returns>No results if the file does not exist.</returns>
    /// <exception cref="IOException">The file cannot be read, or is damaged.</exception>
    public static Dictionary<string, SmartResult> Read(string path)
    {
        try
        {
            return JsonSerializer.Deserialize(File.ReadAllBytes(path), SmartSummaryJson.Default.Results) ?? [];
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return [];
        }
        catch (Exception e) when (e is JsonException or UnauthorizedAccessException)
        {
            throw new IOException($"cannot read {path}: {e.Message}", e);
        }
    }

    /// <summary>Replaces the file. A crash leaves the old or the new version.</summary>
    public static void Write(string path, Dictionary<string, SmartResult> results)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        PemFile.Replace(path, JsonSerializer.Serialize(results, SmartSummaryJson.Default.Results), isSecret: false);
    }
}

[JsonSourceGenerationOptions(
    WriteIndented = true,
    PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower,
    RespectNullableAnnotations = true,
    RespectRequiredConstructorParameters = true
)]
[JsonSerializable(typeof(Dictionary<string, SmartResult>), TypeInfoPropertyName = "Results")]
internal sealed partial class SmartSummaryJson : JsonSerializerContext;
