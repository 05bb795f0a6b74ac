using System.Text.Json.Nodes;
using System.Text.Json.Schema;
using System.Text.Json.Serialization.Metadata;
using Cairn.Hosting;
using Cairn.Web.Actions;
using Cairn.Web.Login;
using Cairn.Web.Queries;

namespace Cairn.Web.Api;

/// <summary>
/// Describes the API in OpenAPI 3.1, from the tables that serve it. The front end's types are generated from this.
/// </summary>
internal sealed class OpenApiDocument
{
    private const string Introduction =
        "Log in with the token of a link from 'cairn web login'. Any method other than GET needs the "
        + $"header '{ApiHandler.CsrfHeader}: 1'. The header Cairn-Age has the age of an answer in seconds. "
        + "If the answer is the last known state, Cairn-Stale has the reason, percent-encoded.";

    private readonly JsonObject _schemas = [];

    public static string Text => new OpenApiDocument().Build().ToJsonString(new() { WriteIndented = true });

    private static JsonObject Content(JsonNode schema) =>
        new() { ["application/json"] = new JsonObject { ["schema"] = schema } };

    private static JsonObject DescribeText(string description = "") =>
        new() { ["type"] = "string", ["description"] = description };

    private static JsonArray ToArray(IEnumerable<string> items) =>
        new([.. items.Select(static item => JsonValue.Create(item))]);

    private static JsonObject DescribeField(ActionField field) =>
        field.Kind switch
        {
            FieldKind.Flag => new JsonObject { ["type"] = "boolean", ["description"] = field.Label },
            FieldKind.List => new JsonObject { ["type"] = "array", ["items"] = DescribeText(field.Label) },
            _ => DescribeText(field.Label),
        };

    private static JsonObject DescribeParameter(string name) =>
        new()
        {
            ["name"] = name,
            ["in"] = "query",
            ["schema"] = DescribeText(),
        };

    /// <summary>Returns the JSON schema of the request that previews or runs an action.</summary>
    private static JsonObject DescribeRequest(ConsoleAction action)
    {
        JsonObject fields = [];
        foreach (ActionField field in action.Fields)
        {
            fields.Add(field.Key, DescribeField(field));
        }

        JsonArray required = ToArray(
            action.Fields.Where(static field => field.IsRequired).Select(static field => field.Key)
        );
        JsonObject properties = new()
        {
            ["arguments"] = new JsonObject
            {
                ["type"] = "object",
                ["properties"] = fields,
                ["required"] = required,
            },
            ["confirm"] = DescribeText("The preview's confirm, if it has one."),
            ["identity"] = DescribeText(
                "The preview's identity, to be refused if the name has come to mean something else."
            ),
        };
        return new()
        {
            ["type"] = "object",
            ["properties"] = properties,
            ["required"] = ToArray(["arguments"]),
        };
    }

    /// <summary>
    /// The exporter allows null for a property without a setter, by giving it a list of types. If the property is never
    /// null, this keeps only the first type.
    /// </summary>
    private static void RemoveSpuriousNull(JsonSchemaExporterContext context, JsonNode schema)
    {
        bool isNeverNull = context.PropertyInfo is { IsGetNullable: false };
        if (isNeverNull && schema is JsonObject && schema["type"] is JsonArray types)
        {
            schema["type"] = types[0]!.DeepClone();
        }
    }

    private static JsonObject DescribeObject(JsonTypeInfo type, JsonObject properties)
    {
        // The serializer writes every property, except those that it omits when they are null.
        IEnumerable<string> required = type
            .Properties.Where(static p => p is { Get: not null, ShouldSerialize: null })
            .Select(static p => p.Name);
        return new JsonObject
        {
            ["type"] = "object",
            ["properties"] = properties.DeepClone(),
            ["required"] = ToArray(required),
        };
    }

    /// <summary>Describes all paths: the session and the jobs, one for each query, and two for each action.</summary>
    private JsonObject DescribePaths()
    {
        JsonObject paths = new()
        {
            ["/api/session"] = new JsonObject
            {
                ["get"] = Describe("Show who is logged in, and the actions", typeof(SessionInfo)),
                ["post"] = Describe("Log in", typeof(SessionInfo), GetSchema(typeof(LoginRequest))),
                ["delete"] = Describe("Log out", typeof(SessionInfo)),
            },
            ["/api/jobs"] = new JsonObject
            {
                ["get"] = Describe("List your long actions", typeof(IReadOnlyList<JobInfo>)),
            },
        };

        foreach (ConsoleQuery query in QueryCatalog.All)
        {
            JsonObject get = Describe(query.Summary, query.Result);
            get["parameters"] = new JsonArray([.. query.Parameters.Select(DescribeParameter)]);
            paths[$"/api/{query.Name}"] = new JsonObject { ["get"] = get };
        }

        foreach (ConsoleAction action in ActionCatalog.All)
        {
            JsonObject run = Describe(action.Title, typeof(JobInfo), DescribeRequest(action));
            run["responses"]!["202"] = DescribeResponse("It continues; see /api/jobs.", typeof(JobInfo));
            paths[$"/api/actions/{action.Id}"] = new JsonObject { ["post"] = run };
            paths[$"/api/actions/{action.Id}/preview"] = new JsonObject
            {
                ["post"] = Describe($"Preview: {action.Title}", typeof(ActionPreview), DescribeRequest(action)),
            };
        }

        return paths;
    }

    /// <summary>Builds the entire document.</summary>
    private JsonObject Build()
    {
        // Describing the paths also collects the schemas that they refer to.
        JsonObject paths = DescribePaths();

        JsonObject cookie = new()
        {
            ["type"] = "apiKey",
            ["in"] = "cookie",
            ["name"] = SessionRegistry.SecureCookie,
        };
        return new()
        {
            ["openapi"] = "3.1.0",
            ["info"] = new JsonObject
            {
                ["title"] = "Cairn console",
                ["version"] = ReleaseVersion.Text,
                ["description"] = Introduction,
            },
            ["security"] = new JsonArray(new JsonObject { ["session"] = new JsonArray() }),
            ["paths"] = paths,
            ["components"] = new JsonObject
            {
                ["schemas"] = _schemas,
                ["securitySchemes"] = new JsonObject { ["session"] = cookie },
            },
        };
    }

    private JsonObject Describe(string summary, Type result, JsonNode? request = null)
    {
        JsonObject responses = new()
        {
            ["200"] = DescribeResponse("Success.", result),
            ["default"] = DescribeResponse("An error, with a code from docs/errors.md.", typeof(ApiError)),
        };
        JsonObject operation = new() { ["summary"] = summary, ["responses"] = responses };
        if (request is not null)
        {
            operation["requestBody"] = new JsonObject { ["required"] = true, ["content"] = Content(request) };
        }

        return operation;
    }

    private JsonObject DescribeResponse(string description, Type type) =>
        new() { ["description"] = description, ["content"] = Content(GetSchema(type)) };

    private JsonNode GetSchema(Type type)
    {
        JsonTypeInfo typeInfo = WebJsonContext.Default.GetTypeInfo(type)!;
        JsonSchemaExporterOptions options = new()
        {
            TreatNullObliviousAsNonNullable = true,
            TransformSchemaNode = MoveToComponents,
        };
        return typeInfo.GetJsonSchemaAsNode(options);
    }

    /// <summary>
    /// Adds the schema of an object type to the components, and returns a reference in its place. Any other schema
    /// stays inline.
    /// </summary>
    private JsonNode MoveToComponents(JsonSchemaExporterContext context, JsonNode schema)
    {
        if (context.TypeInfo.Kind != JsonTypeInfoKind.Object)
        {
            RemoveSpuriousNull(context, schema);
            return schema;
        }

        string name = context.TypeInfo.Type.Name;
        if (!_schemas.ContainsKey(name) && schema["properties"] is JsonObject properties)
        {
            _schemas[name] = DescribeObject(context.TypeInfo, properties);
        }

        JsonObject reference = new() { ["$ref"] = $"#/components/schemas/{name}" };
        bool isNullable = context.PropertyInfo is { IsGetNullable: true };
        if (!isNullable)
        {
            return reference;
        }

        return new JsonObject { ["anyOf"] = new JsonArray(reference, new JsonObject { ["type"] = "null" }) };
    }
}
