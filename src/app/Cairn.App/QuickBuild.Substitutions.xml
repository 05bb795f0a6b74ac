<!-- Without its scanner, the native compiler cannot tell that the OpenAPI generator never creates MVC's model metadata, and reports the
     reflection in these methods as errors. The tests' executable throws an exception if one of them is called. -->
<linker>
  <assembly fullname="Microsoft.AspNetCore.Mvc.Core">
    <type fullname="Microsoft.AspNetCore.Mvc.ModelBinding.Metadata.DefaultModelMetadata">
      <method name="CalculateHasValidators" body="remove" />
      <method name="get_ElementMetadata" body="remove" />
    </type>
  </assembly>
</linker>
