using Cairn.Web.Actions;
using Cairn.Web.Queries;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;

namespace Cairn.Web.Api;

/// <summary>
/// The routes of the JSON API: the session, one for each query, and two for each action. Their metadata is
/// the source of <see cref="ApiDescription"/>.
/// </summary>
/// <remarks>
/// The handlers read their own parameters and bodies. The framework's binding would do that before the session has been
/// checked, would refuse a body by its content type, and would answer without an error code.
/// </remarks>
internal static class ApiEndpoints
{
    public const string DescriptionPath = "/api/openapi.json";

    /// <summary>Adds the routes. They need an <see cref="ApiHandler"/> service only to serve requests.</summary>
    public static void Map(IEndpointRouteBuilder routes)
    {
        routes.MapGet(DescriptionPath, ApiDescription.ServeAsync).ExcludeFromDescription();

        routes
            .MapApi(HttpMethods.Get, "/api/session", static (api, context) => api.ShowSessionAsync(context))
            .WithSummary("Show who is logged in, and the actions")
            .WithResponse(typeof(SessionInfo));
        routes
            .MapApi(HttpMethods.Post, "/api/session", static (api, context) => api.LogInAsync(context))
            .WithSummary("Log in")
            .WithBody(typeof(LoginRequest))
            .WithResponse(typeof(SessionInfo));
        routes
            .MapApi(HttpMethods.Delete, "/api/session", static (api, context) => api.LogOutAsync(context))
            .WithSummary("Log out")
            .WithResponse(typeof(SessionInfo));

        foreach (ConsoleQuery query in QueryCatalog.All)
        {
            MapQuery(routes, query);
        }

        foreach (ConsoleAction action in ActionCatalog.All)
        {
            MapAction(routes, action);
        }
    }

    /// <summary>
    /// Whether the router has found a route whose method and path are exactly those of the request. The router itself
    /// ignores case and a trailing slash, which would let a request evade a reverse proxy's rule for a path.
    /// </summary>
    public static bool HasExactMatch(HttpContext context)
    {
        if (context.GetEndpoint() is not RouteEndpoint endpoint)
        {
            return false;
        }

        IReadOnlyList<string> methods = endpoint.Metadata.GetRequiredMetadata<IHttpMethodMetadata>().HttpMethods;
        return methods.Contains(context.Request.Method) && endpoint.RoutePattern.RawText == context.Request.Path.Value;
    }

    private static void MapQuery(IEndpointRouteBuilder routes, ConsoleQuery query) =>
        routes
            .MapApi(HttpMethods.Get, $"/api/{query.Name}", (api, context) => api.QueryAsync(context, query))
            .WithSummary(query.Summary)
            .WithParameters(query.Parameters)
            .WithResponse(query.Result);

    private static void MapAction(IEndpointRouteBuilder routes, ConsoleAction action)
    {
        string path = $"/api/actions/{action.Id}";
        routes
            .MapApi(HttpMethods.Post, path, (api, context) => api.RunActionAsync(context, action))
            .WithSummary(action.Title)
            .WithDescription("The status 202 means that the action continues, and its outcome is unknown.")
            .WithBody(action)
            .WithResponse(typeof(ActionResult))
            .WithResponse(typeof(ActionResult), StatusCodes.Status202Accepted);
        routes
            .MapApi(HttpMethods.Post, $"{path}/preview", (api, context) => api.PreviewActionAsync(context, action))
            .WithSummary($"Preview: {action.Title}")
            .WithBody(action)
            .WithResponse(typeof(ActionPreview));
    }

    private static IEndpointConventionBuilder MapApi(
        this IEndpointRouteBuilder routes,
        string method,
        string path,
        Func<ApiHandler, HttpContext, Task> handle
    )
    {
        RequestDelegate serve = context => handle(context.RequestServices.GetRequiredService<ApiHandler>(), context);

        // The OpenAPI generator describes only the endpoints that have a MethodInfo in their metadata.
        return routes.MapMethods(path, [method], serve).WithMetadata(serve.Method);
    }
}
