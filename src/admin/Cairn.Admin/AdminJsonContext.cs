using System.Text.Json.Serialization;
using Cairn.Admin.Osds;

namespace Cairn.Admin;

/// <summary>The types that this library writes to files.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.SnakeCaseLower)]
[JsonSerializable(typeof(OsdOps))]
[JsonSerializable(typeof(HistoricOps))]
internal sealed partial class AdminJsonContext : JsonSerializerContext;
