using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Hosting;
using Cairn.Web.Login;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.OpenApi;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.OpenApi;

namespace Cairn.Web.Api;

/// <summary>
/// Describes <see cref="ApiEndpoints"/> in OpenAPI 3.1, with the framework's generator. The front end's types are
/// generated from this document.
/// </summary>
internal static class ApiDescription
{
    private const string DocumentName = "console";
    private const string SecurityScheme = "session";

    private const string Introduction =
        "Log in with the token of a link from 'cairn web login'. Every request needs the header "
        + $"'{BrowserKey.Header}', with the value that it had at the login, such as 1. "
        + "The header Cairn-Age has the age of an answer in seconds. "
        + "If the answer is the last known state, Cairn-Stale has the reason, percent-encoded.";

    /// <summary>Anyone can request the document, so it is generated only once, unlike with <c>MapOpenApi</c>.</summary>
    private static readonly Lazy<Task<ResponseBody>> Body = new(GenerateBodyAsync);

    public static async Task ServeAsync(HttpContext context)
    {
        ResponseBody body = await Body.Value;
        await body.WriteAsync(context);
    }

    /// <summary>Generates the document from an application that is never started, and so needs no cluster.</summary>
    public static async Task<string> GenerateAsync()
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(
            new WebApplicationOptions { ApplicationName = "cairn" }
        );
        builder.WebHost.UseKestrelCore();
        builder.Services.AddRoutingCore();
        builder.Services.ConfigureHttpJsonOptions(static json => UseSettingsOfApi(json.SerializerOptions));
        builder.Services.AddOpenApi(DocumentName, AddTransformers);

        await using WebApplication application = builder.Build();
        application.UseRouting();
#pragma warning disable ASP0014 // The generator sees top-level routes only after the application has started.
        application.UseEndpoints(ApiEndpoints.Map);
#pragma warning restore ASP0014

        var generator = application.Services.GetRequiredKeyedService<IOpenApiDocumentProvider>(DocumentName);
        OpenApiDocument document = await generator.GetOpenApiDocumentAsync();
        return await document.SerializeAsJsonAsync(OpenApiSpecVersion.OpenApi3_1);
    }

    private static async Task<ResponseBody> GenerateBodyAsync()
    {
        string text = await GenerateAsync();
        return new ResponseBody(Encoding.UTF8.GetBytes(text));
    }

    /// <summary>Makes the generator derive its schemas from the settings with which the API writes JSON.</summary>
    private static void UseSettingsOfApi(JsonSerializerOptions options)
    {
        JsonSerializerOptions api = WebJsonContext.Default.Options;
        options.TypeInfoResolver = WebJsonContext.Default;
        options.PropertyNamingPolicy = api.PropertyNamingPolicy;
        options.NumberHandling = api.NumberHandling;
    }

    private static void AddTransformers(OpenApiOptions options)
    {
        options.AddSchemaTransformer(
            static (schema, context, _) =>
            {
                RequireWrittenProperties(schema, context.JsonTypeInfo);
                RemoveSpuriousNull(schema, context.JsonPropertyInfo);
                RemoveNullFromEnum(schema);
                return Task.CompletedTask;
            }
        );
        options.AddOperationTransformer(AddErrorResponseAsync);
        options.AddDocumentTransformer(
            static (document, _, _) =>
            {
                AddIntroduction(document);
                AddSessionCookie(document);
                return Task.CompletedTask;
            }
        );
    }

    /// <summary>
    /// The generator requires the properties that the serializer needs in its input. A reader of the API's output can
    /// instead rely on every property, except those that are omitted when they are null.
    /// </summary>
    private static void RequireWrittenProperties(OpenApiSchema schema, JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object)
        {
            return;
        }

        schema.Required = type
            .Properties.Where(static property => property is { Get: not null, ShouldSerialize: null })
            .Select(static property => property.Name)
            .ToHashSet();
    }

    /// <summary>The generator allows null for a property without a setter, even if it is never null.</summary>
    private static void RemoveSpuriousNull(OpenApiSchema schema, JsonPropertyInfo? property)
    {
        if (property is { IsGetNullable: false })
        {
            schema.Type &= ~JsonSchemaType.Null;
        }
    }

    /// <summary>
    /// All properties of an enum type share one schema, so a nullable property must not add null to its values. The
    /// generator allows null on that property itself.
    /// </summary>
    private static void RemoveNullFromEnum(OpenApiSchema schema) =>
        schema.Enum = schema.Enum?.Where(static value => !value.IsJsonNullSentinel() && value is not null).ToList();

    private static async Task AddErrorResponseAsync(
        OpenApiOperation operation,
        OpenApiOperationTransformerContext context,
        CancellationToken token
    )
    {
        OpenApiSchema schema = await context.GetOrCreateSchemaAsync(typeof(ApiError), cancellationToken: token);
        context.Document!.AddComponent(nameof(ApiError), schema);

        OpenApiSchemaReference reference = new(nameof(ApiError), context.Document);
        operation.Responses!["default"] = new OpenApiResponse
        {
            Description = "An error, with a code from docs/errors.md.",
            Content = EndpointDescriptions.DescribeContent(reference),
        };
    }

    private static void AddIntroduction(OpenApiDocument document) =>
        document.Info = new OpenApiInfo
        {
            Title = "Cairn console",
            Version = ReleaseVersion.Text,
            Description = Introduction,
        };

    private static void AddSessionCookie(OpenApiDocument document)
    {
        OpenApiSecurityScheme cookie = new()
        {
            Type = SecuritySchemeType.ApiKey,
            In = ParameterLocation.Cookie,
            Name = SessionRegistry.SecureCookie,
        };
        document.AddComponent(SecurityScheme, cookie);

        OpenApiSecuritySchemeReference reference = new(SecurityScheme, document);
        document.Security = [new OpenApiSecurityRequirement { [reference] = [] }];
    }
}
