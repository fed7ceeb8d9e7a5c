# Zensical's settings, in the format of MkDocs. collect.py adds the pages and the navigation.
site_name: annal
site_description: A fault-tolerant database for event sourcing
use_directory_urls: false

theme:
  font: false # the default fonts come from another host
  favicon: assets/logo.svg
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [assets/site.css]

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.escapeall
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

plugins:
  - search:
      separator: '[\s\-.,:=()\[\]"`/]+'
  - mkdocstrings:
      handlers:
        python:
          paths: [../../client/python] # relative to build/site-source
          options:
            filters: ["!^_"]
            inherited_members: true
            merge_init_into_class: true
            separate_signature: true
            show_bases: true
            show_if_no_docstring: true
            show_labels: true
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false
            line_length: 80
