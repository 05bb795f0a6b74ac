using System.Text.Json.Serialization;

namespace Cairn.Dev;

/// <summary>The serializer for dev.json.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
[JsonSerializable(typeof(DevCluster))]
internal sealed partial class DevJsonContext : JsonSerializerContext;
