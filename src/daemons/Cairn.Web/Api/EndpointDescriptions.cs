using Cairn.Web.Actions;
using Microsoft.AspNetCore.Builder;
using Microsoft.OpenApi;

namespace Cairn.Web.Api;

/// <summary>Adds metadata for the OpenAPI generator to an endpoint. It has no effect on requests.</summary>
internal static class EndpointDescriptions
{
    private const string Json = "application/json";

    public static IEndpointConventionBuilder WithResponse(
        this IEndpointConventionBuilder endpoint,
        Type type,
        int status = StatusCodes.Status200OK
    ) => endpoint.WithMetadata(new ProducesResponseTypeMetadata(status, type, [Json]));

    public static IEndpointConventionBuilder WithParameters(this IEndpointConventionBuilder endpoint, string[] names) =>
        endpoint.AddOpenApiOperationTransformer(
            (operation, _, _) =>
            {
                operation.Parameters = [.. names.Select(DescribeParameter)];
                return Task.CompletedTask;
            }
        );

    /// <summary>
    /// Describes the request's body. The framework's <c>Accepts</c> would also make the router refuse other content
    /// types, such as the one that curl sends by default.
    /// </summary>
    public static IEndpointConventionBuilder WithBody(this IEndpointConventionBuilder endpoint, Type type) =>
        endpoint.AddOpenApiOperationTransformer(
            async (operation, context, token) =>
            {
                OpenApiSchema schema = await context.GetOrCreateSchemaAsync(type, cancellationToken: token);
                operation.RequestBody = DescribeBody(schema);
            }
        );

    /// <summary>Describes the body of the request that previews or runs an action.</summary>
    public static IEndpointConventionBuilder WithBody(this IEndpointConventionBuilder endpoint, ConsoleAction action) =>
        endpoint.AddOpenApiOperationTransformer(
            (operation, _, _) =>
            {
                operation.RequestBody = DescribeBody(DescribeRequest(action));
                return Task.CompletedTask;
            }
        );

    public static Dictionary<string, IOpenApiMediaType> DescribeContent(IOpenApiSchema schema) =>
        new() { [Json] = new OpenApiMediaType { Schema = schema } };

    private static OpenApiRequestBody DescribeBody(OpenApiSchema schema) =>
        new() { Required = true, Content = DescribeContent(schema) };

    private static OpenApiParameter DescribeParameter(string name) =>
        new()
        {
            Name = name,
            In = ParameterLocation.Query,
            Schema = new OpenApiSchema { Type = JsonSchemaType.String },
        };

    private static OpenApiSchema DescribeRequest(ConsoleAction action) =>
        new()
        {
            Type = JsonSchemaType.Object,
            Required = new HashSet<string> { "arguments" },
            Properties = new Dictionary<string, IOpenApiSchema>
            {
                ["arguments"] = DescribeArguments(action.Fields),
                ["confirm"] = DescribeText("The preview's confirm, if it has one."),
                ["identity"] = DescribeText(
                    "The preview's identity, to be refused if the name has come to mean something else."
                ),
            },
        };

    private static OpenApiSchema DescribeArguments(IReadOnlyList<ActionField> fields) =>
        new()
        {
            Type = JsonSchemaType.Object,
            Required = fields.Where(static field => field.IsRequired).Select(static field => field.Key).ToHashSet(),
            Properties = fields.ToDictionary(static field => field.Key, DescribeField),
        };

    private static IOpenApiSchema DescribeField(ActionField field) =>
        field.Kind switch
        {
            FieldKind.Flag => new OpenApiSchema { Type = JsonSchemaType.Boolean, Description = field.Label },
            FieldKind.List => new OpenApiSchema { Type = JsonSchemaType.Array, Items = DescribeText(field.Label) },
            _ => DescribeText(field.Label),
        };

    private static OpenApiSchema DescribeText(string description) =>
        new() { Type = JsonSchemaType.String, Description = description };
}
