# Run `make docs`, which sets the two environment variables that this file needs.
site_name: libring
site_description: A library that makes your processes a cluster, with no server to install
site_dir: !ENV RING_SITE
# The hooks add every page, and the navigation.
docs_dir: static
use_directory_urls: false
strict: true

hooks:
  - hooks/repository.py
  - hooks/references.py
  - hooks/navigation.py
  - hooks/tables.py
  - hooks/tabs.py

validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

extra:
  generator: false
  # The output of TypeDoc and of rustdoc.
  parts: !ENV RING_SITE_PARTS

extra_css: [site.css]

theme:
  name: material
  font: false # web fonts would come from another host
  favicon: ring.svg
  icon:
    logo: material/circle-double
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/weather-night, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/weather-sunny, name: Switch to light mode }
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - navigation.prune
    - navigation.tabs
    - navigation.tabs.sticky
    - toc.follow

markdown_extensions:
  - admonition
  - sane_lists
  - tables
  - toc: { permalink: true }
  - pymdownx.highlight: { default_lang: python } # for the indented blocks of docstrings
  - pymdownx.superfences
  - pymdownx.tabbed: { alternate_style: true }

plugins:
  - search:
      # Also splits `libring.Queue.pause` and `pause()` into words.
      separator: '[\s\-,:;.!?=\[\]()"/]+'
      # No stemmer: the theme does not stem a query, so "election" would no longer match itself.
      pipeline: [stopWordFilter, trimmer]
  - mkdocstrings:
      handlers:
        python:
          paths: [../../bindings/python/src]
          options:
            extensions: [hooks/python_api.py]
            docstring_style: null
            filters: ["!^_", "^__(a?enter|a?iter|await|contains|getitem|len)__$"]
            inherited_members: true
            line_length: 80
            members_order: source
            separate_signature: true
            show_bases: false
            show_if_no_docstring: true
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true
