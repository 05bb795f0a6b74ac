using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace Cairn.Buckets.Policies;

/// <summary>Writes the policies that Cairn generates.</summary>
internal static class PolicyJson
{
    /// <summary>People read these documents, so a + in a name is not escaped.</summary>
    private static readonly JsonSerializerOptions Options = new()
    {
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
    };

    public static string Format(IEnumerable<JsonObject> statements)
    {
        JsonNode[] items = [.. statements];
        JsonObject policy = new() { ["Version"] = "2012-10-17", ["Statement"] = new JsonArray(items) };
        return policy.ToJsonString(Options);
    }

    public static JsonObject Allow(IEnumerable<string> actions, IEnumerable<string> resources) =>
        new()
        {
            ["Effect"] = "Allow",
            ["Action"] = ToArray(actions),
            ["Resource"] = ToArray(resources),
        };

    public static JsonObject CreateLikeCondition(string key, IEnumerable<string> patterns) =>
        new() { ["StringLike"] = new JsonObject { [key] = ToArray(patterns) } };

    public static JsonArray ToArray(IEnumerable<string> texts)
    {
        JsonNode?[] items = [.. texts.Select(static text => JsonValue.Create(text))];
        return new JsonArray(items);
    }
}
